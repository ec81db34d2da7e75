# The Python of the tests and linters: the version in .python-version, with the libraries of test/requirements.txt.
# It is set up once, in the cache that test/lib/pins.py uses too.
#
# Needs common.sh, packages.sh.
# shellcheck shell=bash

python_version=$(<"$top/.python-version")

# Root starts servers as other users, who cannot read its home.
tests_cache() {
	local home=~/.cache
	! is_root || home=/var/cache
	say "${XDG_CACHE_HOME:-$home}/acemq-tests"
}

create_python_from_venv() {
	"python$python_version" -m venv "$1"
}

# The gate needs Node.js too, and a chroot has no other way to get a current one.
create_python_from_conda() {
	local conda
	conda=$(conda_program)
	[ -n "$conda" ] || die "this run takes Python $python_version from conda-forge: install micromamba"
	"$conda" create -q -y -p "$1" --override-channels -c conda-forge "python=$python_version" pip nodejs=26
}

# make_python venv|conda: sets python_dir.  One from conda needs nothing outside that directory, so a chroot can use it.
make_python() {
	local pins lock
	pins=$(sha256sum <"$top/test/requirements.txt" | cut -c 1-12)
	python_dir=$(tests_cache)/$1-python$python_version-$pins
	mkdir -p "$(tests_cache)"
	exec {lock}>"$python_dir.lock"
	flock "$lock"
	if [ ! -e "$python_dir/.complete" ]; then
		say "Installing the tests' libraries for Python $python_version" >&2
		rm -rf --one-file-system "$python_dir"
		"create_python_from_$1" "$python_dir" >&2
		"$python_dir/bin/python3" -m pip install -q --no-deps -r "$top/test/requirements.txt" >&2
		touch "$python_dir/.complete"
	fi
	exec {lock}>&-
}

# From here on, $python is the tests' own, and its programs are first on the PATH.  In a chroot, ACEMQ_PYTHON names it.
use_test_python() {
	if [ -n "${ACEMQ_PYTHON:-}" ]; then
		python_dir=$ACEMQ_PYTHON
	elif "python$python_version" -c 'import ensurepip' 2>/dev/null; then
		make_python venv
	else
		make_python conda
	fi
	export python=$python_dir/bin/python3 PATH=$python_dir/bin:$PATH
}
