# Packages, and builds from a copy of the checkout into a copy of the server, so that both stay as they are.
#
# Needs common.sh, packages.sh, postgres.sh.
# shellcheck shell=bash

# What building, the broker and a client of it take, besides PostgreSQL.
# shellcheck disable=SC2034
base_packages=(gcc make libc6-dev libpq-dev librabbitmq-dev libssl-dev zlib1g-dev libcurl4-openssl-dev
	libmicrohttpd-dev rabbitmq-server python3 python3-pika python3-psycopg2)

# ccache, where it is installed, makes a second run quicker.  Each run builds in another directory.
# In depend mode, which needs -MD, a cache miss does not run the preprocessor twice.
export PATH=/usr/lib/ccache:$PATH CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
[ -n "${CCACHE_DIR:-}" ] || [ -w ~ ] || export CCACHE_DISABLE=1

# copy_tree DIRECTORY: the checkout without what git or a build left in it.
copy_tree() {
	mkdir -p "$1"
	tar -C "$top" --exclude=./.git --exclude='*.o' --exclude='*.bc' --exclude='*.so' --exclude=__pycache__ \
		--exclude=./durations --exclude=./results --exclude=./output_iso --exclude='./tmp_check*' --exclude='./sql/acemq-*.sql' \
		--exclude=./sql/plain_script.c --exclude=./managed/acemq-relay --exclude=./acemq.exports --mode=a+rX -cf - . |
		tar -C "$1" --no-same-owner -xf -
}

# copy_server DIRECTORY: copies the server of PG_CONFIG without acemq, and prints the path of the copy's pg_config.
copy_server() {
	"$python" "$top/test/lib/private_server.py" "$1"
}

# From here on, PG_CONFIG names a copy of the chosen server.  Builds still read the
# original's headers, whose path is the same in every run.
use_private_server() {
	build_config=$PG_CONFIG
	PG_CONFIG=$(copy_server "$run_dir/server")
	export CCACHE_BASEDIR=$run_dir # for the tests that compile against the copy
}

# build_tree DIRECTORY [MAKE-ARGUMENT...]
build_tree() {
	make -s -C "$1" -j"$(nproc)" PG_CONFIG="$build_config" PROFILE=-MD "${@:2}"
}

# install_tree DIRECTORY [MAKE-ARGUMENT...]: builds, and installs into the private server.
install_tree() {
	build_tree "$@" DESTDIR="$run_dir/server" install
}
