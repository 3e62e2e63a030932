"""Fixtures for the tests of `kvctl.simulate`."""

import pytest

from kvctl.extensions.simulate.notes import collected_notes


@pytest.fixture(autouse=True)
def unlisted_notes():
    """Keep the notes that these tests provoke out of pytest's summary."""
    with collected_notes():
        yield
