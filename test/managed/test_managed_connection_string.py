"""acemq-relay names what it refuses in a connection string, and shows no part of a password."""

import itertools
import subprocess

import pytest

from managed import program

# No case connects.  If one did, it would look for a socket in a directory that does not exist.
URL = "postgresql://app:s3cret@%2Fnonexistent/shop"


def refusal(dbname):
    done = subprocess.run([program(), "doctor", "-d", dbname], env={}, capture_output=True, text=True, timeout=60)
    assert done.returncode == 2 and "s3cret" not in done.stderr, (dbname, done.stderr)
    return done.stderr


@pytest.mark.long_only
def test_a_parameter_of_another_driver_is_named():
    forms = [URL + "?{}=1", URL + "?sslmode=require&{}=1&other=2", URL + "?{}=1&password=s3cret",
             "host=/nonexistent {}=1 password=s3cret", "{} = 1 host=/nonexistent",
             "postgres://{0}:password@%2Fnonexistent/{0}?{0}=1"]
    names = ["schema", "pgbouncer", "connection_limit", "currentSchema", "ssl", "x-migrations-table", "sslmod"]
    for form, name in itertools.product(forms, names):
        text = refusal(form.format(name))
        assert f'"{name}"' in text and "remove" in text and "password" not in text, (form, text)


def test_a_parameter_without_a_single_value_is_named():
    for name, rest in (("options", "=-csearch_path=app"), ("sslmode", "")):
        text = refusal(f"{URL}?{name}{rest}")
        assert f'"{name}"' in text and "%3D" in text


def test_a_parameter_after_the_password_is_only_described():
    for dbname in (URL + "?password=a&s3cret=1", "host=/nonexistent password=a s3cret=1"):
        assert "parameter after the password" in refusal(dbname)


@pytest.mark.long_only
def test_a_password_that_looks_like_parameters_is_not_shown():
    forms = ["postgresql://app:{}@%2Fnonexistent/shop?schema=1", "mysql://app:{}@nowhere/shop?schema=1",
             URL + "?password={}&schema=1", URL + "?sslpassword={}&schema=1", "password = {} schema=1"]
    for form, first, second, end in itertools.product(forms, ["", "/", "@", "'"], '?& "', ["", "=", "=a=b"]):
        refusal(form.format(f"s3cret{first}a{second}s3cret{end}"))
