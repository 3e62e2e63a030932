"""Tests that the walkthroughs in `kvctl_node/__init__.py` list modules that actually run.

Modules in `runtime/` are not checked, because the simulated cluster does not use them.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

import pytest

import kvctl_node
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import StorageConfig
from kvctl_node.ports import Record
from kvctl_node.storage.engine import SqliteStorageEngine
from tests.scenarios.repair.helpers import replicas_agree

PACKAGE = Path(kvctl_node.__file__).parent
OVERVIEW = kvctl_node.__doc__ or ""
PUT_WALKTHROUGH, _, REBUILD_WALKTHROUGH = re.split(
    r"\*\*A primary|\*\*A lost", OVERVIEW.split("**Words")[0]
)


def listed_modules(walkthrough: str) -> list[str]:
    """Return the modules of the walkthrough's numbered steps, in order."""
    steps = re.findall(r"^ {6}([ \d]\d) ([a-z_/]+) {2,}\S", walkthrough, re.MULTILINE)
    assert [int(number) for number, _ in steps] == list(range(1, len(steps) + 1))
    return [name for _, name in steps]


@contextmanager
def record_called_modules() -> Iterator[set[str]]:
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


def test_put_calls_modules_in_its_walkthrough(cluster: SimulatedCluster, tmp_path: Path) -> None:
    cluster.run_for(1)
    with record_called_modules() as files:
        cluster.put("n1", "key", "value")
    engine = SqliteStorageEngine.open(tmp_path / "data", StorageConfig(), partitions=8)
    with record_called_modules() as stored:
        engine.put(0, b"k", Record(b"content", b"digest", b""))
        engine.commit()
    engine.close()
    steps = {name for name in listed_modules(PUT_WALKTHROUGH) if not name.startswith("runtime/")}
    assert len(steps) > 10
    assert steps - files - stored == set()


@pytest.mark.slow
def test_rebuild_calls_modules_in_its_walkthrough(cluster: SimulatedCluster) -> None:
    for number in range(20):
        cluster.put("n1", f"k{number}", "v", w=3)
    image = cluster.hosts["n3"].storage.image()
    cluster.put("n1", "k0", "w", w=3)
    cluster.kill("n3")
    cluster.restore("n3", image)
    with record_called_modules() as files:
        cluster.start("n3")
        replica = cluster.node("n3").parts.replica
        assert replica.authority.rebuilding
        assert cluster.run_until(lambda: not replica.authority.rebuilding, 30)
    assert {
        name for name in listed_modules(REBUILD_WALKTHROUGH) if not name.startswith("storage/")
    } <= files
    assert replicas_agree(cluster, "k0")
