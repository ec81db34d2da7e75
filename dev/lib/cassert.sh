# A PostgreSQL with assertions, as its developers run it, built from Debian's
# source package.  It checks the arguments of the server's functions and
# overwrites freed memory, which a packaged server does not.
#
# The build takes some minutes.  ACEMQ_CASSERT=DIRECTORY keeps it for the next run.
#
# Needs common.sh, packages.sh, postgres.sh, build.sh.
# shellcheck shell=bash

# fetch_postgres_source DIRECTORY: unpacks it there.  apt gets lists of its own, so the system's stay as they are.
fetch_postgres_source() {
	local package=postgresql-$pg_version
	local apt=(apt-get -qq -o "Dir::Etc::SourceList=$1/sources.list" -o Dir::Etc::SourceParts=/dev/null
		-o "Dir::State::Lists=$1/lists" -o "Dir::Cache=$1/cache" -o APT::Sandbox::User=root)
	mkdir -p "$1/lists/partial" "$1/cache"
	[ -n "$(apt-cache madison "$package")" ] || refresh_apt_lists
	# "NAME | VERSION | URI SUITE/COMPONENT ARCHITECTURE Packages".  Any minor release will do, and the last
	# line is that of the Debian release itself, whose source stays in the archive longer than an update's.
	apt-cache madison "$package" | sed -n '$s,.*| *\([^ ]*\) \([^ ]*\)/\([^ /]*\) .*,deb-src \1 \2 \3,p' >"$1/sources.list"
	"${apt[@]}" update && (cd "$1" && "${apt[@]}" source "$package" >/dev/null)
}

# build_cassert_server PREFIX: without optimization, which would triple the time of the build.
build_cassert_server() (
	fetch_postgres_source "$run_dir/postgres-source" || return
	cd "$run_dir/postgres-source/postgresql-$pg_version"-*/ || return
	./configure -q --prefix="$1" --enable-cassert --without-icu --without-readline CFLAGS=-O0 &&
		make -s -j"$(nproc)" &&
		make -s install &&
		cp "$("$PG_CONFIG" --sharedir)"/extension/pgtap* "$("$1/bin/pg_config" --sharedir)/extension/" &&
		touch "$1/complete"
)

# Builds and installs the server and the extension; sets cassert_config.
make_cassert_server() {
	local prefix=${ACEMQ_CASSERT:-$run_dir}/postgresql-$pg_version-cassert build=$run_dir/cassert-build
	cassert_config=$prefix/bin/pg_config
	[ -e "$prefix/complete" ] || build_cassert_server "$prefix" || return
	copy_tree "$build"
	build_tree "$build" PG_CONFIG="$cassert_config" COPT=-Werror install
}
