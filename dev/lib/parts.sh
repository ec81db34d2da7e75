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
	awk -v part="$part" '/^[a-z]/ && $1 == part { for (i = 2; i <= NF; i++) if ($i !~ /^@/) print $i }' "$top/test/parts.txt"
}

# Prints pytest's options that leave out the cases of other parts, one a line.  The argument is the folder of the tests.
part_selection() {
	awk -v part="$part" -v tests="$1" '
		!/^[a-z]/ { next }
		$1 == part { if ($2 ~ /^@/) marker = substr($2, 2); next }
		$2 ~ /^@/ { unmarked = unmarked (unmarked ? " and " : "") "not " substr($2, 2) }
		{ for (i = 2; i <= NF; i++) if ($i ~ /\.py$/) ignored = ignored "--ignore=" tests "/" $i "\n" }
		END { printf "%s-m\n%s\n", (marker ? "" : ignored), (marker ? marker : unmarked) }' "$top/test/parts.txt"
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
