"""The tests of this folder run on the extension alone, unless they have a marker of their own."""

import pytest

pytestmark = pytest.mark.extension_only("in the plain install, a session cannot talk to the broker")
