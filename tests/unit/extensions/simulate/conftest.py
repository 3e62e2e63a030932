"""Fixtures for the tests of `kvctl.simulate`."""

import pytest

from kvctl.extensions.simulate.notes import collected_coverage, collected_notes
from tests.support.ports import free_ports


@pytest.fixture(autouse=True)
def unlisted_notes():
    """Keep the notes and the coverage of these tests out of pytest's summary."""
    with collected_notes(), collected_coverage():
        yield


@pytest.fixture
def port():
    """A loopback port on which nothing listens."""
    return free_ports(1)[0]
