# The parts of dev/test --release and --long, which test/parts.txt lists.
#
# Needs common.sh, results.sh.
# shellcheck shell=bash

part_names() {
	awk '/^[a-z]/ { print $1 }' "$top/test/parts.txt"
}

# require_part OPTION NAME
require_part() {
	grep -qxF -- "$2" <<<"$(part_names)" || die "$1 takes one of: $(part_names | xargs)"
}

# Prints the tiers and files of the chosen part.
part_items() {
	awk -v part="$part" '/^[a-z]/ && $1 == part { for (i = 2; i <= NF; i++) print $i }' "$top/test/parts.txt"
}

files_of_other_parts() {
	grep -v -e '^#' -e "^$part " "$top/test/parts.txt" | grep -o '[^ ]*\.py'
}

# run_release_check [FIRST-PART]: one part at a time, because two runs can choose the same port.
# A failure does not stop it, so that one run finds all of them.  Sets the exit code.
run_release_check() {
	local name
	export ACEMQ_BUILD=$run_dir/tree # so that only the first part compiles
	for name in $(part_names | sed -n "/^${1:-.*}\$/,\$p"); do
		say "=== $name (to resume here: dev/test --release --from $name)"
		record_run "$name" "$top/dev/test" --release --part "$name"
	done
	say "The parts took $((SECONDS / 60)) minutes.  To repeat one: dev/test --release --part NAME"
	print_results
	[ "$total_failed" = 0 ]
}
