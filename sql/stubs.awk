# Prints a stub that raises 0A000 for each function of sql/extension/ whose name sql/plain/ does not define.
# The arguments are the files of sql/plain/, followed by those of sql/extension/.
#
# A statement ends with a semicolon at the end of a line, outside dollar quotes.

statement == "" && /^(--|$)/ { next }

{
    statement = statement $0 "\n"
    if (gsub(/\$\$/, "") % 2) in_quotes = !in_quotes
    if (in_quotes || !/;$/ || /^ *--/) next
    if (statement ~ /^(CREATE OR REPLACE|COMMENT ON) FUNCTION acemq[.]/) take(statement)
    statement = ""
}

function take(text,    name) {
    name = substr(text, index(text, "acemq.") + 6)
    sub(/[^a-z_0-9].*/, "", name)
    if (FILENAME ~ /plain\//) in_plain[name] = 1
    else if (name in in_plain) return
    else if (text ~ /^COMMENT/) print text
    else print_stub(text, name)
}

function print_stub(head, name) {
    sub(/(AS \$\$|[ \n]RETURN ).*/, "", head)
    gsub(/AS 'MODULE_PATHNAME', '[a-z_0-9]*'|LANGUAGE [A-Za-z]+|SECURITY DEFINER|SET search_path = pg_catalog, pg_temp/, "", head)
    sub(/[; \n]*$/, "", head)
    print head "\nLANGUAGE plpgsql AS $$ BEGIN"
    print "    RAISE feature_not_supported USING MESSAGE = 'acemq." name "() needs the acemq extension',"
    print "        HINT = 'This database has the plain SQL install: see docs/reference/plain-install.md.';\nEND $$;"
}
