import pytest

from key_twins import Twin
from managed import relaying_database


@pytest.fixture(params=["broker", "drain"])
def twin(request, install_cluster):
    if request.param == "broker":
        yield Twin(request.getfixturevalue("db"), is_drained=False)
    else:
        with relaying_database(install_cluster, "drained") as offline:
            yield Twin(offline, is_drained=True)
