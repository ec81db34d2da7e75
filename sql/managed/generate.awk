# Builds the plain SQL install from the files of this folder, followed by the parts in sql/.
#
# A file here holds ordinary statements, which run after the parts, and
#
#     BODY name... [INVOKER] [SET ...] AS $$ PL/pgSQL $$;
#
# which gives the functions of those names that body.  They keep the signature, the volatility and the comment from
# their part, and are SECURITY DEFINER unless INVOKER is given.  Overloads written with RETURN stay as they are.
#
# A C function without a BODY raises 0A000, and so do the functions of the parts in `extension_only`.  Triggers on such
# functions are left out.  The result is one DO block, so it is atomic under any migration tool.

BEGIN { extension_only = "sql/(63|72|73|74|76|77)_" }

FILENAME ~ /sql\/(00|87|90)_/ || statement == "" && /^(--|\\|$)/ { next }

{
    statement = statement $0 "\n"
    if (gsub(/\$\$/, "") % 2) in_quotes = !in_quotes
    if (in_quotes || !/;$/ || /^ *--/) next
    if (FILENAME ~ /managed\/00_/) before = before statement
    else if (statement ~ /^BODY /) remember_body(statement)
    else if (FILENAME ~ /managed\//) after = after statement
    else parts = parts converted(statement)
    statement = ""
}

END {
    for (name in bodies)
        if (!(name in replaced)) { print "no function for BODY " name > "/dev/stderr"; exit 1 }
    gsub(/@VERSION@/, version, before)
    gsub(/@VERSION@/, version, after)
    print "-- acemq " version " without the extension.  Run it as the owner of the database; running it again changes nothing."
    print "DO $acemq$\n" before parts after "END\n$acemq$;"
}

function remember_body(text,    names, rest, i) {
    match(text, /[ \n](INVOKER|SET|AS) /)
    split(substr(text, 6, RSTART - 6), names)
    rest = substr(text, RSTART)
    if (!sub(/^.INVOKER/, "", rest)) rest = " SECURITY DEFINER" rest
    for (i in names) bodies[names[i]] = " SET search_path = pg_catalog, pg_temp" rest
}

# The name that follows the first match of `prefix`.
function name_after(prefix, text) {
    if (!match(text, prefix)) return ""
    text = substr(text, RSTART + RLENGTH)
    match(text, /^[a-z_0-9]*/)
    return substr(text, 1, RLENGTH)
}

function converted(text) {
    if (text ~ /^CREATE FUNCTION /) return converted_function(text, name_after("acemq[.]", text))
    if (text ~ /^CREATE (CONSTRAINT )?TRIGGER / && name_after("FUNCTION acemq[.]", text) in refusing)
        left_out[name_after("TRIGGER ", text)] = 1
    if (name_after("TRIGGER ", text) in left_out || text ~ /^SELECT pg_catalog.pg_extension_config_dump/) return ""
    sub(/^SELECT /, "PERFORM ", text)
    return text
}

function converted_function(text, name,    is_c, head) {
    is_c = text ~ /'MODULE_PATHNAME'/
    if (!is_c && !(text ~ /AS \$\$/ && (name in bodies || FILENAME ~ extension_only))) return text
    head = text
    sub(/AS \$\$.*/, "", head)
    gsub(/AS 'MODULE_PATHNAME', '[a-z_0-9]*'|LANGUAGE [A-Za-z]+|SECURITY DEFINER|SET search_path = pg_catalog, pg_temp/, "", head)
    sub(/[; \n]*$/, "\nLANGUAGE plpgsql", head)
    if (name in bodies) {
        replaced[name] = 1
        return head bodies[name]
    }
    refusing[name] = 1
    return head " AS $$ BEGIN\n    RAISE feature_not_supported USING MESSAGE = 'acemq." name "() needs the acemq extension',\n" \
        "        HINT = 'This database has the plain SQL install: see docs/managed.md.';\nEND $$;\n"
}
