"""A pytest plugin for the previous release's suite: it selects the tests that use only the public interface.

previous_suite.py copies it into that release's tree.
"""

import inspect
import os
import re

import pytest

INTERNAL_NAME = re.compile(r"acemq\._[a-z]")


def pytest_configure(config):
    config.option.slow = True  # up to 0.7.0, a list names further slow tests


def is_public(item):
    return not INTERNAL_NAME.search(inspect.getsource(item.function))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    may_differ = set(os.environ["ACEMQ_MAY_DIFFER"].splitlines())
    left_out = [item for item in items if not is_public(item) or may_differ & {item.nodeid, item.nodeid.split("[")[0]}]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]

    # Without their mark the slow tests run too, at the small sizes.
    for item in items:
        for node in item.listchain():
            node.own_markers[:] = [mark for mark in node.own_markers if mark.name != "long_only"]
