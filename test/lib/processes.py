"""Processes, ports and directories of the throwaway servers.

Servers run under their own users (root starts them, root cannot run
PostgreSQL), as direct children of this process, so that each is ended by its
own process id.  The kernel ends them too if this process is killed.  Start
them from the main thread: "parent died" means the starting thread.

May depend on: nothing of ours.
"""

import atexit
import collections
import contextlib
import glob
import itertools
import os
import pwd
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time

_PORT_SHARES = 8
# Their servers may be down or not yet started, so these ports only seem to be free.
_recent_ports = collections.deque(maxlen=200)
_numbers = itertools.count(1)
_MEMORY = "/dev/shm"
_MEMORY_NEEDED = 8 << 30
_memory_dir = None


class StartFailed(RuntimeError):
    """A server did not come up; the message ends with the tail of its log."""


def server_user(name):
    """The user a server runs as: `name` for root, else whoever we are."""
    return name if os.geteuid() == 0 else None


def run_dir():
    """The directory everything lives in: the caller's, or one of our own that goes at exit."""
    given = os.environ.get("ACEMQ_RUN_DIR")
    if given:
        return given
    # Not $TMPDIR: the servers' users must be able to reach it, which a per-user one refuses.
    made = os.environ["ACEMQ_RUN_DIR"] = tempfile.mkdtemp(prefix="acemq.", dir="/tmp")
    os.chmod(made, 0o755)
    for directory in (made, os.path.join(_MEMORY, os.path.basename(made))):
        atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return made


def new_dir(name, user=None, mode=0o755):
    """A fresh directory under the run directory."""
    return make_dir(os.path.join(run_dir(), f"{name}-{os.getpid()}-{next(_numbers)}"), user, mode)


def keep_data_in_memory():
    """Put the data of servers that are made from now on into a tmpfs, if the machine has a large one.

    Creating, flushing and deleting their files on a disk costs much CPU time.  No test stops the kernel, so none can
    tell whether a flush has reached a disk.
    """
    global _memory_dir
    if os.access(_MEMORY, os.W_OK) and shutil.disk_usage(_MEMORY).free >= _MEMORY_NEEDED:
        # It has the run directory's name, so that whoever made that can remove both, also after this process was killed.
        _memory_dir = os.path.join(_MEMORY, os.path.basename(run_dir()))
        os.makedirs(_memory_dir, exist_ok=True)
        os.chmod(_memory_dir, 0o755)


def data_dir(directory):
    """The path for the data of the server that has this directory."""
    if _memory_dir is None:
        return os.path.join(directory, "data")
    return os.path.join(_memory_dir, os.path.basename(directory))


def make_dir(path, user=None, mode=0o755):
    os.makedirs(path)
    os.chmod(path, mode)
    give(path, user)
    return path


def write_file(path, text, user=None, mode=0o644):
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as out:
        out.write(text)
    os.chmod(path, mode)
    give(path, user)
    return path


def give(path, user):
    """Make `user` the owner."""
    if user is not None:
        entry = pwd.getpwnam(user)
        os.chown(path, entry.pw_uid, entry.pw_gid)


def free_ports(count):
    """Loopback ports nobody listens on.

    Taken below the range of outgoing connections, so that a server that is
    down for a while finds its port free when it comes back.  All are held
    until all are found; between here and the server's bind another process may
    still be faster, so first starts are tried again with other ports.  Those of
    tests that run at the same time are each one's own.
    """
    share = int(os.environ.get("PYTEST_XDIST_WORKER", f"gw{_PORT_SHARES - 1}").removeprefix("gw")) % _PORT_SHARES
    with open("/proc/sys/net/ipv4/ip_local_port_range", encoding="ascii") as settings:
        first_outgoing = int(settings.read().split()[0])
    held = []
    try:
        for _ in range(1000):
            port = random.randrange(15000 + share, first_outgoing, _PORT_SHARES) if first_outgoing > 16000 else 0
            if port in _recent_ports:
                continue
            probe = socket.socket()
            try:
                probe.bind(("127.0.0.1", port))
                held.append(probe)
            except OSError:
                probe.close()
            if len(held) == count:
                ports = [probe.getsockname()[1] for probe in held]
                _recent_ports.extend(ports)
                return ports
    finally:
        for probe in held:
            probe.close()
    raise RuntimeError("no free port found")


@contextlib.contextmanager
def nobody_answers_at(address, port):
    """A listener that accepts nothing and has no room: whoever connects is not answered at all."""
    with socket.socket() as listener, socket.socket() as only:
        listener.bind((address, port))
        listener.listen(0)
        only.connect((address, port))
        yield


def times_slept(pid):
    """How often a process has gone to sleep so far."""
    with open(f"/proc/{pid}/status", encoding="ascii", errors="replace") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("voluntary_ctxt_switches"))


def private_memory(pid):
    """Heap and stack in bytes.  The "Private" lines also count shared pages that no other process maps."""
    with open(f"/proc/{pid}/smaps_rollup", encoding="ascii") as rollup:
        return next(int(line.split()[1]) * 1024 for line in rollup if line.startswith("Anonymous:"))


def group_states(group):
    """The states of all threads of a process group, as in ps: R, S, T ..."""
    states = set()
    for path in glob.glob("/proc/[0-9]*/task/[0-9]*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(path, encoding="utf-8", errors="replace") as stat:
            state, _, of = stat.read().rpartition(")")[2].split()[:3]
            if int(of) == group:
                states.add(state)
    return states


def command_as(user, argv, *options):
    """The command that runs `argv` as `user`, with further options of setpriv.

    Asked to change the user itself, subprocess would use fork() instead of vfork(), which is slow in a large process.
    """
    if user is not None:
        options += (f"--reuid={user}", f"--regid={pwd.getpwnam(user).pw_gid}", "--init-groups")
    return ["/usr/bin/setpriv", *options, "--", *argv] if options else argv


def spawn(argv, user, cwd, log, env=None, death_signal=signal.SIGTERM):
    """Start a server in a session of its own, its output appended to the file `log`."""
    # A script started with & hands down an ignored SIGINT.
    command = command_as(user, ["/usr/bin/env", "--default-signal=INT", *argv], f"--pdeathsig={death_signal.name}")
    with open(log, "ab") as out:
        return subprocess.Popen(
            command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True)


def run_as(user, argv, cwd="/", env=None, timeout=120, stdin=""):
    """Run a short command as `user`; its output, or RuntimeError with it."""
    done = subprocess.run(
        command_as(user, argv), cwd=cwd, env=env, input=stdin.encode(), stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, timeout=timeout, check=False)
    text = done.stdout.decode("utf-8", "replace")
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(argv)} failed ({done.returncode}):\n{text}")
    return text


def children_of(pid):
    """Process ids of the direct children."""
    try:
        with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as listing:
            return [int(word) for word in listing.read().split()]
    except FileNotFoundError:
        return []


def process_exists(pid):
    """True while the process runs; a zombie does not."""
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as stat:
            return stat.read().rpartition(")")[2].split()[0] not in "ZX"
    except (FileNotFoundError, ProcessLookupError):
        return False


def wait_gone(pids, timeout):
    """Wait until none of the processes runs; those that still do."""
    deadline = time.monotonic() + timeout
    left = list(pids)
    while left and time.monotonic() < deadline:
        left = [pid for pid in left if process_exists(pid)]
        if left:
            time.sleep(0.02)
    return left


def tail(path, lines=40):
    """The end of a log file."""
    try:
        with open(path, encoding="utf-8", errors="replace") as log:
            return "".join(log.readlines()[-lines:])
    except FileNotFoundError:
        return "(no log)"
