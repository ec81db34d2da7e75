"""Fixtures of the Avro tests."""

import pytest

pytestmark = pytest.mark.extension_only("the plain install has no Avro and no compatibility checks")


@pytest.fixture(scope="module")
def database(request, cluster):
    with cluster.database(request.path.stem, {"synchronous_commit": "off"}) as database:
        yield database
