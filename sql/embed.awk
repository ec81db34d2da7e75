# Turns the body of each function that begins with "AS $$ -- embedded" into a C
# string: that of acemq._name becomes sql_name.
#
# The library runs these queries on the SQL objects of earlier releases, so they
# may use only their arguments, as $1 and so on, and pg_catalog.

/^CREATE FUNCTION / { name = $3; sub(/^acemq\./, "sql", name); sub(/\(.*/, "", name) }

in_body && /^\$\$;/ { in_body = 0; print ";" }

in_body { gsub(/\\/, "&&"); gsub(/"/, "\\\""); print "\"" $0 "\\n\"" }

/^AS \$\$ -- embedded/ { in_body = 1; print "extern const char " name "[];\nconst char " name "[] =" }
