# Rewrites an upgrade script in place, so that it replaces a view only if that changes it.
# CREATE OR REPLACE VIEW would lock out the view's readers in either case.
#
# The statements also replace the line @VIEWS@, because lock.sql must know them in advance.
# A statement ends with a semicolon at the end of a line.

statement != "" || /^CREATE OR REPLACE VIEW / {
    statement = statement $0 "\n"
    if (!/;$/ || /^ *--/) next
    quoted = "$view$" statement "$view$"
    views = (views == "") ? quoted : views ",\n" quoted
    lines[++count] = "DO $replace$ DECLARE statement constant text :=\n" quoted ";"
    lines[++count] = "BEGIN IF acemq._changes_view(statement) THEN EXECUTE statement; END IF; END $replace$;"
    statement = ""
    next
}

{ lines[++count] = $0 }

END {
    for (n = 1; n <= count; n++)
        print (lines[n] ~ /^ *@VIEWS@$/ ? views : lines[n]) > ARGV[1]
}
