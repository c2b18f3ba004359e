"""The REST proxy of real nodes. Environment: KILLS, and EXAMPLES (generated requests for each route; 50)."""

import pytest


@pytest.fixture(scope="session", autouse=True)
def built(binary):
    """The tests of this folder start their nodes without fixtures."""
