"""Tests that the walkthroughs in `kvctl_node/__init__.py` list modules that actually run.

Modules in `runtime/` are not checked, because the simulated cluster does not use them.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

import pytest

import kvctl_node
from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.config import StorageConfig
from kvctl_node.ports import Record
from kvctl_node.storage.engine import SqliteStorageEngine
from tests.scenarios.repair.helpers import agree_on

PACKAGE = Path(kvctl_node.__file__).parent
STORY = kvctl_node.__doc__ or ""
OF_A_PUT, _, OF_A_DISK = re.split(r"\*\*An owner|\*\*A lost", STORY.split("**Words")[0])


def numbered(story: str) -> list[str]:
    """Return the modules of the walkthrough's numbered steps, in order."""
    steps = re.findall(r"^ {6}([ \d]\d) ([a-z_/]+) {2,}\S", story, re.MULTILINE)
    assert [int(number) for number, _ in steps] == list(range(1, len(steps) + 1))
    return [name for _, name in steps]


@contextmanager
def entered() -> Iterator[set[str]]:
    """Collect the node modules whose functions this thread calls within the block."""
    files: set[str] = set()

    def on_call(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            path = Path(frame.f_code.co_filename)
            if path.is_relative_to(PACKAGE):
                files.add(path.relative_to(PACKAGE).with_suffix("").as_posix())

    before = sys.getprofile()
    sys.setprofile(on_call)
    try:
        yield files
    finally:
        sys.setprofile(before)


def test_each_story_is_told_in_forty_lines() -> None:
    assert 10 < len(numbered(OF_A_PUT)) <= 20
    for walkthrough in (OF_A_PUT.split("**One put**")[1], OF_A_DISK):
        assert len(walkthrough.strip().splitlines()) <= 40


def test_a_put_enters_the_files_of_its_story(cluster: SimulatedCluster, tmp_path: Path) -> None:
    cluster.run_for(1)
    with entered() as files:
        cluster.put("n1", "key", "value")
    engine = SqliteStorageEngine.open(tmp_path / "data", StorageConfig(), partitions=8)
    with entered() as stored:
        engine.put(0, b"k", Record(b"content", b"digest", b""))
        engine.commit()
    engine.close()
    steps = {name for name in numbered(OF_A_PUT) if not name.startswith("runtime/")}
    assert steps - files - stored == set()


@pytest.mark.slow
def test_a_lost_disk_enters_the_files_of_its_story(cluster: SimulatedCluster) -> None:
    for number in range(20):
        cluster.put("n1", f"k{number}", "v", w=3)
    image = cluster.hosts["n3"].storage.image()
    cluster.put("n1", "k0", "w", w=3)
    cluster.kill("n3")
    cluster.restore("n3", image)
    with entered() as files:
        cluster.start("n3")
        replica = cluster.node("n3").parts.replica
        assert replica.authority.rebuilding
        assert cluster.run_until(lambda: not replica.authority.rebuilding, 30)
    assert {name for name in numbered(OF_A_DISK) if not name.startswith("storage/")} <= files
    assert agree_on(cluster, "k0")
