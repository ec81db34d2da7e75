# Shared by the scripts of dev/: where we are, the run directory, ending well.
#
# A script that sources this file gets
#   top        the checkout
#   run_dir    after make_run_dir: a directory that users postgres and rabbitmq
#              can reach, which a checkout under /root is not; removed at exit
#   python     the system's interpreter, with which dev/demo and the packages' checks
#              need nothing but apt; python.sh replaces it for the tests
# Everything a script must undo is registered with at_exit and undone on every
# way out, Ctrl-C and SIGTERM included.
# shellcheck shell=bash

set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
export python=/usr/bin/python3
export LC_ALL=C.UTF-8 PYTHONDONTWRITEBYTECODE=1

say() {
	printf '%s\n' "$*"
}

die() {
	printf '%s: %s\n' "$(basename "$0")" "$*" >&2
	exit 1
}

is_root() {
	[ "$(id -u)" = 0 ]
}

# announce_sudo PURPOSE
announce_sudo() {
	command -v sudo >/dev/null || die "root is needed to $1, and there is no sudo: run this as root"
	say "Using sudo to $1"
}

# as_root PURPOSE COMMAND...: not under run_child, where sudo could not ask for a password.
as_root() {
	if is_root; then
		"${@:2}"
	else
		announce_sudo "$1"
		sudo "${@:2}"
	fi
}

# restart_as_root PURPOSE ARGUMENT...: for a script that needs root throughout.
restart_as_root() {
	! is_root || return 0
	announce_sudo "$1"
	exec sudo env PG_CONFIG="${PG_CONFIG:-}" ACEMQ_CHROOTS="${ACEMQ_CHROOTS:-}" ACEMQ_CASSERT="${ACEMQ_CASSERT:-}" \
		ACEMQ_DURATIONS="${ACEMQ_DURATIONS:-}" ACEMQ_PYTHON="${ACEMQ_PYTHON:-}" "$BASH" "$0" "${@:2}"
}

# Things to undo, last one first.
undo=()

at_exit() {
	undo=("$1" "${undo[@]}")
}

child=

# A command in the background that we wait for: bash runs a trap only after the
# command in front has ended, and a test run takes minutes.  It gets a process
# group of its own, so that we can end all of it.
run_child() {
	local code=0
	set -m
	"$@" </dev/null &
	child=$!
	set +m
	wait "$child" || code=$?
	child=
	return "$code"
}

# Ask the child's group to end, and wait: what started servers stops them first.
end_child() {
	local tenths
	kill -TERM -- "-$child" 2>/dev/null || return 0
	for ((tenths = 0; tenths < 450; tenths++)); do
		kill -0 -- "-$child" 2>/dev/null || return 0
		sleep 0.1
	done
	kill -KILL -- "-$child" 2>/dev/null || :
}

leave() {
	local code=$? step
	trap - EXIT
	trap '' INT TERM HUP
	if [ -n "$child" ]; then
		end_child
	fi
	for step in "${undo[@]}"; do
		"$step" || :
	done
	exit "$code"
}

trap leave EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

remove_run_dir() {
	rm -rf --one-file-system "$run_dir" "/dev/shm/${run_dir##*/}" # test/lib/processes.py keeps data there
}

make_run_dir() {
	umask 022 # under root, the servers' users must read what is put there
	# Not under $TMPDIR: a per-user one cannot be entered by the servers' users.
	run_dir=$(mktemp -d /tmp/acemq.XXXXXX)
	chmod 755 "$run_dir"
	export ACEMQ_RUN_DIR=$run_dir
	at_exit remove_run_dir
}
