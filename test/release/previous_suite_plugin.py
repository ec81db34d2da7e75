"""A pytest plugin for the previous release's suite: it selects the tests that use only the public interface.

previous_suite.py copies it into that release's tree.
"""

import inspect
import os
import re

import pytest

INTERNAL_NAME = re.compile(r"acemq\._[a-z]")


def is_public(item):
    return not INTERNAL_NAME.search(inspect.getsource(item.function))


def has_changed(item):
    return f"{item.path.name}::{item.originalname}" in os.environ["ACEMQ_CHANGED"].splitlines()


def may_differ(item):
    return bool({item.nodeid, item.nodeid.split("[")[0]} & set(os.environ["ACEMQ_MAY_DIFFER"].splitlines()))


def is_chosen(item):
    return (has_changed(item) or item.get_closest_marker("quick")) and is_public(item) and not may_differ(item)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    left_out = [item for item in items if not is_chosen(item)]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]

    # Without their mark the slow tests that have changed run too, at the small sizes.
    for item in filter(has_changed, items):
        for node in item.listchain():
            node.own_markers[:] = [mark for mark in node.own_markers if mark.name != "long_only"]
