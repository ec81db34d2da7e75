"""Builds and runs images with buildah, without a container engine or a registry.

A container is a chroot that shares this machine's network, so a server in it is told to listen on loopback.  The base
images are stand-ins made by debootstrap.  With ACEMQ_CHROOTS set, they and the cached layers are kept there.
"""

import contextlib
import json
import os
import pathlib
import signal
import subprocess

import processes

HERE = pathlib.Path(__file__).parent
TOP = HERE.parents[1]

# The Debian release that has this PostgreSQL, which is the Dockerfile's default.
PLATFORM, PG_MAJOR = "forky", "18"
DEBIAN, POSTGRES = "localhost/debian-stand-in", "localhost/postgres-stand-in"


def output_of(*argv):
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{argv}\n{done.stdout[-3000:]}\n{done.stderr[-6000:]}"
    return done.stdout.strip()


class Images:
    def __init__(self):
        kept = os.environ.get("ACEMQ_CHROOTS")
        self.directory = os.path.join(kept, "images") if kept else processes.new_dir("images")
        self.command = ["buildah", "--storage-driver=vfs", f"--root={self.directory}/storage",
                        f"--runroot={self.directory}/run"]
        self.built = {}

    def buildah(self, *arguments):
        return output_of(*self.command, *map(str, arguments))

    def make_stand_ins(self):
        if DEBIAN not in self.buildah("images"):
            output_of(HERE / "bootstrap", PLATFORM, f"{self.directory}/debian")
            container = self.buildah("from", "scratch")
            self.buildah("copy", container, f"{self.directory}/debian", "/")
            self.buildah("commit", "--rm", container, DEBIAN)
        self._build(POSTGRES, "--file", HERE / "postgres.Dockerfile", HERE)

    def build(self, target):
        """Builds a target of the project's Dockerfile, and returns the image's name."""
        if target not in self.built:
            self.built[target] = self._build(f"localhost/acemq-{target}", "--target", target,
                                             f"--build-arg=POSTGRES_IMAGE={POSTGRES}", TOP)
        return self.built[target]

    def _build(self, name, *arguments):
        # The OCI format has no health check.
        self.buildah("build", "--isolation=chroot", "--pull-never", "--layers", "--format=docker", "--tag", name,
                     f"--build-arg=DEBIAN_IMAGE={DEBIAN}", f"--build-arg=PG_MAJOR={PG_MAJOR}", *arguments)
        return name

    @contextlib.contextmanager
    def container(self, image):
        name = self.buildah("from", "--pull-never", image)
        try:
            yield Container(self, name)
        finally:
            self.buildah("rm", name)


class Container:
    def __init__(self, images, name):
        self.images = images
        self.name = name
        self.root = pathlib.Path(images.buildah("mount", name))
        self.config = json.loads(images.buildah("inspect", name))["Docker"]["config"]
        self.log = os.path.join(processes.new_dir("container"), "log")

    def _argv(self, command, environment, volumes=()):
        return [*self.images.command, "run", "--isolation=chroot", *(f"--volume={volume}" for volume in volumes),
                *(f"--env={name}={value}" for name, value in environment.items()), self.name, "--", *command]

    def execute(self, *command, **environment):
        """Like "docker exec"."""
        return subprocess.run(self._argv(command, environment), stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, check=False, timeout=120)

    @contextlib.contextmanager
    def running(self, *options, volumes=(), **environment):
        """Like "docker run", with options added to the image's command.  SIGINT stops it at the end."""
        command = [*self.config["Entrypoint"], *self.config["Cmd"], *options]
        process = processes.spawn(self._argv(command, environment, volumes), None, "/", self.log)
        try:
            yield process
        except BaseException:
            print(processes.tail(self.log))
            raise
        finally:
            if process.poll() is None:
                os.kill(_main_process(process.pid), signal.SIGINT)
            process.wait(60)


def _main_process(pid):
    """The first descendant that is not part of buildah, which would turn a signal into SIGKILL."""
    while pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"buildah"):
        # Any thread of a Go program may be the parent.
        (pid,) = [int(child) for listing in pathlib.Path(f"/proc/{pid}/task").glob("*/children")
                  for child in listing.read_text().split()]
    return pid
