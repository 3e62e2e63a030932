"""Fixture that runs each contract test against every storage engine."""

from collections.abc import Iterator

import pytest

from tests.contracts.disks import Disk, MemoryDisk, SqliteDisk


@pytest.fixture(params=[MemoryDisk, SqliteDisk])
def disk(request: pytest.FixtureRequest) -> Iterator[Disk]:
    disk: Disk = request.param()
    yield disk
    disk.remove()
