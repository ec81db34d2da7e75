# The parts of the tests beyond the gate, which test/parts.txt lists.
#
# Needs common.sh, results.sh.
# shellcheck shell=bash

# part_names [release]: prints all, or those of the release check.
part_names() {
	awk -v when="${1:-}" '/^[a-z]/ && (when == "" || $2 == when) { print $1 }' "$top/test/parts.txt" | uniq
}

# require_part OPTION NAME [release]
require_part() {
	grep -qxF -- "$2" <<<"$(part_names "${3:-}")" || die "$1 takes one of: $(part_names "${3:-}" | xargs)"
}

is_in_release_check() {
	grep -qxF -- "$part" <<<"$(part_names release)"
}

part_tiers() {
	awk -v part="$part" '$1 == part { for (i = 3; i <= NF; i++) print $i }' "$top/test/parts.txt"
}

# run_release_check [FIRST-PART]: one part at a time, because two runs can choose the same port.
# A failure does not stop it, so that one run finds all of them.  Sets the exit code.
run_release_check() {
	local name
	export ACEMQ_BUILD=$run_dir/tree # so that only the first part compiles
	for name in $(part_names release | sed -n "/^${1:-.*}\$/,\$p"); do
		say "=== $name (to resume here: dev/test --release --from $name)"
		record_run "$name" "$top/dev/test" --release --part "$name"
	done
	say "The parts took $((SECONDS / 60)) minutes.  To repeat one: dev/test --release --part NAME"
	print_results
	[ "$total_failed" = 0 ]
}
