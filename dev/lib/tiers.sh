# The tiers of dev/test.  Each function tier_NAME prints what its tools print
# and returns their verdict; count_of says how that output is counted.
#
# Needs common.sh, build.sh, results.sh, parts.sh.  `tree` is the copy that was built with
# gcc and installed into the private server; only durations are written into the checkout.
# shellcheck shell=bash

mapfile -t pytest_tiers < <(find "$top/test" -mindepth 2 -maxdepth 2 -name 'test_*.py' -printf '%P\n' | cut -d/ -f1 | sort -u)
quick_tiers=(gcc unit regress pgtap)
# What another release of Debian may change.
platform_tiers=(gcc clang unit regress pgtap "${pytest_tiers[@]}")
gate_tiers=(lint layers sanitize "${quick_tiers[@]}" "${pytest_tiers[@]}")
all_tiers=("${gate_tiers[@]}" clang fuzz cassert)
# The folders of test/ that run on the server with assertions.
cassert_folders=(avro consumer receiver request sagas streams testing)

# Prints the files below test/ that have quick tests.  The others may import packages that only --full installs.
quick_files() {
	(cd "$top/test" && grep -l 'pytest\.mark\.quick' -- */test_*.py)
}

# Whether this run includes the tests that the gate leaves out.
beyond_gate() {
	[ "$size" = release ] || [ "$size" = long ]
}

choose_tiers_by_size() {
	if [ -n "$part" ]; then
		mapfile -t tiers < <(part_tiers)
		return
	fi
	case $size in
		quick)
			mapfile -t tiers < <(quick_files | cut -d/ -f1)
			tiers+=("${quick_tiers[@]}")
			;;
		full) tiers=("${gate_tiers[@]}") ;;
		long) tiers=("${all_tiers[@]}") ;;
	esac
}

# chosen TIER...: prints those that this run includes.
chosen() {
	local tier
	for tier in "$@"; do
		[[ " ${tiers[*]} " != *" $tier "* ]] || say "$tier"
	done
}

# Prints the chosen folders of Python tests, but for bad_bytes if the tier sanitize runs it.
folders_for_pytest() {
	local folder
	for folder in $(chosen "${pytest_tiers[@]}"); do
		[[ $folder = bad_bytes && -n $(chosen sanitize) ]] || say "$folder"
	done
}

# Prints the Debian packages that the chosen tiers need.
packages_of_tiers() {
	local tier lists folders=("${tiers[@]}")
	printf '%s\n' libtap-parser-sourcehandler-pgtap-perl
	! beyond_gate || [ -z "$(chosen docs)" ] || extension_package cron
	[ -z "$(chosen lint)" ] || printf '%s\n' clang-format clang-tidy libclang-rt-dev libpq-dev shellcheck
	[ -z "$(chosen clang fuzz)" ] || printf '%s\n' clang libclang-rt-dev
	[ -z "$(chosen cassert)" ] || printf '%s\n' bison dpkg-dev flex perl
	[ -z "$(chosen cassert)" ] || folders+=("${cassert_folders[@]}")
	for tier in "${folders[@]}"; do
		lists=("$top/test/$tier/packages.txt")
		[[ $tier-$size != sanitize-@(release|long) ]] || lists=("$top"/test/*/packages.txt)
		! beyond_gate || lists+=("$top/test/$tier/packages-long.txt")
		grep -hso '^[^# ]\+' "${lists[@]}" || :
	done
}

count_of() {
	case $1 in
		regress) say count_regress ;;
		pgtap) say count_tap ;;
		root) say count_pytest ;;
		*) say count_closing_line ;;
	esac
}

# checks NAME COMMAND...: one check of a tier made of several.
checks_passed=0
checks_failed=0

check() {
	local name=$1
	shift
	if "$@"; then
		checks_passed=$((checks_passed + 1))
		say "ok: $name"
	else
		checks_failed=$((checks_failed + 1))
		say "FAILED: $name"
	fi
}

close_checks() {
	say "$checks_passed passed, $checks_failed failed"
	[ "$checks_failed" = 0 ]
}

# For the runners that have no timeout of their own.  The end of the tier's output shows where one hung.
limited=(timeout --foreground --verbose --kill-after=30s 15m)

tier_lint() {
	if beyond_gate; then
		"$top/dev/lint"
	else
		"$top/dev/lint" --changed
	fi
}

versions_agree() {
	"$python" - "$top" <<-'EOF'
		import json, re, sys
		top = sys.argv[1]
		control = re.search(r"default_version *= *'(.*)'", open(f"{top}/acemq.control").read()).group(1)
		meta = json.load(open(f"{top}/META.json"))
		changes = re.search(r"^## (\S+)", open(f"{top}/CHANGELOG.md").read(), re.M).group(1)
		debian = re.match(r"acemq \((.*)-\d+\)", open(f"{top}/debian/changelog").read()).group(1)
		library = re.search(r'#define ACEMQ_VERSION\s+"(.*)"', open(f"{top}/core/base/acemq.h").read()).group(1)
		found = {control, library, meta["version"], meta["provides"]["acemq"]["version"], changes, debian}
		if len(found) != 1:
		    sys.exit(f"acemq.control, core/base/acemq.h, META.json, CHANGELOG.md and debian/changelog name different versions: {sorted(found)}")
	EOF
}

tier_layers() {
	check "includes and calls" "$tree/dev/check-layers" --calls
	check "one version everywhere" versions_agree
	close_checks
}

tier_gcc() {
	check "gcc without a warning" build_tree "$tree" COPT=-Werror
	[ "$checks_failed" != 0 ] || check "make install" install_tree "$tree"
	close_checks
}

# This is also the test of a VPATH build.
tier_clang() {
	copy_tree "$run_dir/clang-source"
	mkdir "$run_dir/clang"
	# The server was configured for gcc: clang is told to pass over flags it does not know.
	# Its warnings do not depend on optimization.
	check "clang without a warning" build_tree "$run_dir/clang" -f ../clang-source/Makefile CC=clang \
		install DESTDIR="$run_dir/clang/installed" \
		COPT="-Werror -O0 -g0 -Wno-unknown-warning-option -Wno-ignored-attributes -Wno-ignored-optimization-argument -Wno-unused-command-line-argument"
	close_checks
}

tier_unit() {
	"${limited[@]}" "$tree/test/unit/run"
}

# A second a target, ten with --release, and two minutes with --long.
tier_fuzz() {
	local seconds=1
	[ "$size" != release ] || seconds=10
	[ "$size" != long ] || seconds=120
	"$tree/test/fuzz/run" --seconds "$seconds"
}

# regress_on PG_CONFIG BUILD-DIRECTORY
regress_on() {
	PG_CONFIG=$1 "${limited[@]}" "$python" "$tree/test/lib/serve.py" \
		make -C "$2" installcheck PG_CONFIG="$1" TEMP_INSTANCE=no
}

# pgtap_on PG_CONFIG
pgtap_on() {
	PG_CONFIG=$1 "${limited[@]}" "$python" "$tree/test/lib/serve.py" --database pgtap --extension pgtap \
		pg_prove "$tree"/test/pgtap/*.sql
}

sanitized_bad_bytes() {
	local options=(-n 2)
	! beyond_gate || options+=("--$size")
	PG_CONFIG=$sanitized_config run_pytest sanitize-bytes "${options[@]}" "$tree/test/bad_bytes"
}

# The quick tests, or seven whole folders with --long.  Every server also has pgaudit, pg_stat_statements and
# auto_explain at work: see test/lib/cluster.py.
sanitized_and_audited() {
	local tests=(outbox consumer request sagas streams testing topology) options=()
	if [ "$size" = release ]; then
		mapfile -t tests < <(quick_files)
		options=(-m quick)
	fi
	ACEMQ_TEST_AUDITED=1 PG_CONFIG=$sanitized_config run_pytest sanitize -n 2 --dist loadfile "${options[@]}" \
		"${tests[@]/#/$tree/test/}"
}

audited_batches() {
	ACEMQ_TEST_AUDITED=1 PG_CONFIG=$sanitized_config run_pytest sanitize-batches -n 2 --release \
		"$tree"/test/consumer/test_{consumer_batches,shared_calls}.py
}

sanitized_without_preload() {
	PG_CONFIG=$sanitized_config run_pytest sanitize-no-preload --release "$tree/test/lifecycle/test_without_preload.py"
}

# Times and memory are not what they are without a sanitizer, so only what tests behaviour runs here.
tier_sanitize() {
	check "build for the sanitizers" make_sanitized_server
	if [ "$checks_failed" = 0 ]; then
		check "bad bytes" sanitized_bad_bytes
		if beyond_gate; then
			check "regression and isolation tests" regress_on "$sanitized_config" "$run_dir/sanitize-build"
			check "pgTAP" pgtap_on "$sanitized_config"
			check "sending and consuming, beside pgaudit" sanitized_and_audited
			check "batches, beside pgaudit" audited_batches
			check "every function without the preload" sanitized_without_preload
		fi
		check "nothing reported" nothing_reported
	fi
	close_checks
}

# The tests that the gate runs, because this server is several times slower.
cassert_pytest() {
	PG_CONFIG=$cassert_config run_pytest cassert -n 2 --dist loadfile \
		"${cassert_folders[@]/#/$tree/test/}" "$tree"/test/outbox/test_{client,smoke}.py
}

cassert_without_preload() {
	PG_CONFIG=$cassert_config run_pytest cassert-no-preload --release "$tree/test/lifecycle/test_without_preload.py"
}

tier_cassert() {
	check "build PostgreSQL with assertions, and acemq for it" make_cassert_server
	if [ "$checks_failed" = 0 ]; then
		check "regression and isolation tests" regress_on "$cassert_config" "$run_dir/cassert-build"
		check "pgTAP" pgtap_on "$cassert_config"
		check "consumers, sagas and Avro" cassert_pytest
		check "every function without the preload" cassert_without_preload
	fi
	close_checks
}

# As a packager runs it, on a temporary server.  Root cannot start one.
tier_regress() {
	local output=$run_dir/regress as_user=()
	mkdir "$output"
	if is_root; then
		chown postgres "$output"
		as_user=(setpriv --reuid=postgres --regid=postgres --init-groups env -u TMPDIR)
	fi
	"${limited[@]}" "${as_user[@]}" make -C "$output" -f "$tree/Makefile" installcheck && return
	cat "$output"/{,output_iso/}{regression.diffs,log/postmaster.log} 2>/dev/null
	return 1
}

tier_pgtap() {
	"${limited[@]}" "$python" "$tree/test/lib/serve.py" --database pgtap --extension pgtap \
		pg_prove -v "$tree"/test/pgtap/*.sql
}

# run_pytest NAME ARGUMENT...
#
# Where test/lib/repeats.py allows it, the failed tests are repeated once on
# their own.  The first failure is still shown.
run_pytest() {
	local log=$run_dir/$1.pytest passed failed passed_first=0 failed_first code=0
	local pytest=("$python" -m pytest -o "cache_dir=$log.cache" -p no:logging --rootdir="$tree/test" -q -ra --tb=short)
	"${pytest[@]}" --junitxml="$durations/$1.xml" "${@:2}" | tee "$log" || code=$?
	count_pytest "$log"
	if [ "$code" = 1 ] && grep -qx 'The failed tests may be repeated.' "$log"; then
		passed_first=$passed failed_first=$failed code=0
		"${pytest[@]}" "${@:2}" -n 0 --last-failed | tee "$log" || code=$?
		count_pytest "$log"
		say "note: $failed_first failed at first and were repeated alone"
	fi
	say "$((passed_first + passed)) passed, $failed failed"
	return "$code"
}

# Six files at a time, because a test waits for about half of its time.  Each worker has servers of its own.
tier_pytest() {
	local options=(-n 6) paths=("${directories[@]}")
	case $size in
		quick)
			options=(-n 4 -m quick)
			mapfile -t paths < <(quick_files)
			;;
		release | long) options+=("--$size") ;;
	esac
	case $part in
		"" | product) ;;
		# The tests of the other parts compile, install libraries or start several servers.
		dotnet) options+=(-n 4 --timeout=1800 -m dotnet) ;;
		*) options+=(-n 4 --timeout=1800 -m 'not dotnet') ;;
	esac
	# On another broker, the gate's cases are no repetition.
	if is_in_release_check && [[ $size = release && -z ${ACEMQ_RABBITMQ_SBIN:-} ]]; then
		options+=(--without-gate)
	fi
	paths=("${paths[@]/#/$tree/test/}")
	# This compiles the files once for all workers, and lists the tests that an ordinary user's run will skip.
	PYTHONDONTWRITEBYTECODE='' "$python" -m pytest -p no:cacheprovider --rootdir="$tree/test" -qq --collect-only \
		"${options[@]}" -m needs_root "${paths[@]}" | sed -n 's/^\(.*\.py\): [0-9]*$/\1/p' >"$run_dir/need-root" || :
	run_pytest pytest --dist loadfile --no-loadscope-reorder --progress-fd=3 "${options[@]}" "${paths[@]}"
}

# Its servers get a run directory of their own, because we could not remove root's files from ours.
tier_root() {
	local files options=(--junitxml="$durations/root.xml")
	mapfile -t files <"$run_dir/need-root"
	! beyond_gate || options+=("--$size")
	sudo env -u ACEMQ_RUN_DIR LC_ALL="$LC_ALL" PYTHONDONTWRITEBYTECODE=1 PG_CONFIG="$PG_CONFIG" \
		"$python" -m pytest -p no:cacheprovider -q --tb=short -m needs_root "${options[@]}" "${files[@]/#/$tree/test/}"
}

# In the foreground, where sudo can ask for a password.
run_tests_that_need_root() {
	[ "$size" != quick ] && [ -s "$run_dir/need-root" ] || return 0
	if command -v sudo >/dev/null && announce_sudo "run the tests marked needs_root" && sudo true; then
		run_tier root
		report_tier root
	else
		say "Without sudo, the tests marked needs_root were skipped in: $(xargs <"$run_dir/need-root")"
	fi
}

# run_tier NAME: leaves its output, exit code and time in the run directory.  It can show progress on descriptor 3.
run_tier() {
	local begun=$SECONDS code=0 verdict=passed
	"tier_$1" 3>&1 >"$run_dir/$1.log" 2>&1 || code=$?
	say "$code $((SECONDS - begun))" >"$run_dir/$1.result"
	[ "$code" = 0 ] || verdict=FAILED
	printf '%d\t%s\t%s\n' "$((SECONDS - begun))" "${verdict,,}" "$1" >>"$durations/tiers.tsv"
	say "    $1 $verdict after $((SECONDS - begun)) s"
}

side_by_side() {
	local tier
	set +m # they stay in the process group that end_child ends
	for tier in "$@"; do
		run_tier "$tier" &
	done
	wait
}

# report_tier NAME
report_tier() {
	local tier=$1 log=$run_dir/$1.log code seconds passed failed note
	read -r code seconds <"$run_dir/$tier.result"
	"$(count_of "$tier")" "$log"
	if [ "$code" != 0 ] && [ "$failed" = 0 ]; then
		failed=1 # a runner that broke, not a test
	fi
	note=$(sed -n 's/^note: \(.* repeated alone\)$/\1/p' "$log")
	record "$tier" "$passed" "$failed" "$seconds" "$note"
	if [ "$failed" != 0 ] || [ "$passed" = 0 ] || [ -n "$note" ]; then
		say "--- output of tier $tier ---"
		tail -n 3000 "$log"
		say "--- end of tier $tier ---"
	fi
}

# run_tiers TIER...: those of them that were chosen, at the same time.
run_tiers() {
	local tier stage
	mapfile -t stage < <(chosen "$@")
	[ "${#stage[@]}" -gt 0 ] || return 0
	say "Running: ${stage[*]}"
	run_child side_by_side "${stage[@]}"
	for tier in "${stage[@]}"; do
		report_tier "$tier"
	done
}
