"""Compiles and starts Java programs with the libraries of test/stacks/pinned/pom.xml."""

import functools
import pathlib
import shutil

import pins
import processes

# These programs end before the optimizing compiler would pay off.
_QUICK_START = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def java(profile, *class_path):
    """The command for a JVM with the jars of that profile.  Append the main class."""
    directory, environment = pins.maven(profile)
    return [shutil.which("java", path=environment["PATH"]), *_QUICK_START,
            "-cp", ":".join([f"{directory}/lib/*", *class_path])]


@functools.cache
def compiled(profile, source):
    """The folder with the classes of this text, of which none may be public."""
    directory, environment = pins.maven(profile)
    classes = processes.new_dir("classes")
    pathlib.Path(classes, "Source.java").write_text(source, encoding="utf-8")
    options = " ".join(f"-J{option}" for option in _QUICK_START)
    # Spring Boot's builds pass -parameters too.
    pins.shell(f"javac {options} -parameters -proc:none -cp '{directory}/lib/*' -d . Source.java", classes, environment)
    return classes
