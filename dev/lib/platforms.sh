# dev/test --on: the tiers once per PostgreSQL version, each run by a dev/test of its own.
#
# Needs common.sh, packages.sh, python.sh, postgres.sh, build.sh, chroot.sh, results.sh, tiers.sh.
# shellcheck shell=bash

# Where each version comes from: a release of Debian, or conda-forge for one that no release has.
source_of=([15]=bookworm [16]=conda [17]=trixie [18]=forky [19]=forky)

# Sets chroot_dir and python_dir.  Until a new version has reached a release of Debian, it is in the suite experimental.
prepare_chroot() {
	make_chroot "${source_of[$1]}" "$1"
	make_python conda
	if [ "$1" = 19 ]; then
		sed -n '1s/ [^ ]* main$/ experimental main/p' "$chroot_dir/etc/apt/sources.list" \
			>"$chroot_dir/etc/apt/sources.list.d/experimental.list"
		printf 'Package: src:postgresql-%s\nPin: release a=experimental\nPin-Priority: 500\n' "$1" \
			>"$chroot_dir/etc/apt/preferences.d/acemq"
	fi
	copy_tree "$chroot_dir/root/acemq"
	# The tests of upgrades take earlier releases from the history.
	[ ! -d "$top/.git" ] || cp -a "$top/.git" "$chroot_dir/root/acemq"
	run_child in_chroot "$chroot_dir" /root/acemq/dev/lib/install-packages "postgresql-$1"
	# Debian has TimescaleDB for this version only.
	if [ "$1" = 18 ] && beyond_gate && [ "$part" != versions ]; then
		run_child in_chroot "$chroot_dir" /root/acemq/dev/lib/install-packages postgresql-18-timescaledb
	fi
}

# Sets conda_prefix to an environment that has only the server.  RabbitMQ and the compiler are this machine's.
prepare_conda() {
	local conda
	reserve_dir "$1"
	# Some tests run a copy of the server.  It finds its own files only if the prefix has the length that it was built with.
	conda_prefix=$chroot_dir/$(printf '%0*d' "$((254 - ${#chroot_dir}))" 0)
	[ ! -e "$chroot_dir/acemq-is-whole" ] || return 0
	conda=$(conda_program)
	[ -n "$conda" ] || die "--on $1 takes PostgreSQL from conda-forge: install micromamba, or set PG_CONFIG and leave out --on"
	say "Installing PostgreSQL $1 from conda-forge"
	rm -rf --one-file-system "$chroot_dir"
	run_child "$conda" create -q -y --copy -p "$conda_prefix" --override-channels -c conda-forge "postgresql=$1"
	sed -i 's/^CC = .*/CC = gcc/' "$conda_prefix/lib/pgxs/src/Makefile.global"
	touch "$chroot_dir/acemq-is-whole"
}

platform_here() {
	"$top/dev/test" "$@"
}

# The build that the release check's parts share is for this machine's version, and make would take it as it is.
platform_conda() {
	ACEMQ_BUILD='' PG_CONFIG=$conda_prefix/bin/pg_config "$top/dev/test" "$@"
}

platform_chroot() {
	chroot_shares=$python_dir in_chroot "$chroot_dir" ACEMQ_PYTHON="$python_dir" /root/acemq/dev/test "$@"
}

# run_on PLATFORM ARGUMENT...: those of dev/test, which prints its table itself.
run_on() {
	local platform=$1 runner=platform_here
	shift
	say "=== $platform"
	if [ "$platform" != here ]; then
		runner=platform_chroot
		if [ "${source_of[$platform]}" = conda ]; then
			runner=platform_conda
			prepare_conda "$platform"
		else
			prepare_chroot "$platform"
		fi
	fi
	record_run "$platform" "$runner" "$@"
	if [ "$runner" = platform_chroot ] && [ -d "$chroot_dir/root/acemq/durations" ]; then
		start_durations "on-$platform"
		mv "$chroot_dir"/root/acemq/durations/* "$durations"
		rmdir "$chroot_dir/root/acemq/durations"
	fi
	# Several of them take room, and what is left of this one is of no use.
	if [ "$platform" != here ] && [ -z "${ACEMQ_CHROOTS:-}" ]; then
		rm -rf --one-file-system "$chroot_dir"
	fi
}

# The part "versions": the gate on the newest version, and the quick tests on the others.
# This machine's own version has the gate and all other parts.
run_other_versions() {
	local version versions=("${!source_of[@]}")
	choose_postgres
	for version in "${versions[@]}"; do
		if [ "$version" = "$pg_version" ]; then
			continue
		elif [ "$version" = "${versions[-1]}" ]; then
			run_on "$version" --full "${platform_tiers[@]}"
		else
			run_on "$version"
		fi
	done
}

# Sets the exit code, as for one platform.
run_platforms() {
	local platform options=()
	[ "$size" = quick ] || options+=("--$size")
	[ "$part" != versions ] || run_other_versions
	for platform in "${platforms[@]}"; do
		if [ -n "$part" ]; then
			run_on "$platform" "${options[@]}" --part "$part"
		elif [ "$platform" = here ] || [ "$size" = quick ] || [ "${#tiers[@]}" -gt 0 ]; then
			run_on "$platform" "${options[@]}" "${tiers[@]}"
		else
			run_on "$platform" "${options[@]}" "${platform_tiers[@]}"
		fi
	done
	print_results
	[ "$total_failed" = 0 ]
}
