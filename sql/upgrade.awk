# Builds the upgrade script from the files named as arguments.
#
# Of the files in the variable `released`, whose tables, types and triggers
# exist already, it takes the statements that can be repeated: functions, views
# and comments.  It takes other files whole.
#
# A statement ends with a semicolon at the end of a line, outside dollar quotes.

FNR == 1 { whole = !index(" " released " ", " " FILENAME " "); in_statement = 0 }

!in_statement && /^(--|\\|$)/ { if (whole) print; next }

!in_statement {
    in_statement = 1
    taken = whole || /^(CREATE (FUNCTION|VIEW)|COMMENT ON) /
    if (/^CREATE (FUNCTION|VIEW) /) sub(/^CREATE/, "CREATE OR REPLACE")
}

taken { print }

{
    if (gsub(/\$\$/, "") % 2) in_quotes = !in_quotes
    if (!in_quotes && /;$/ && !/^ *--/) in_statement = 0
}
