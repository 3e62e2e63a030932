"""Nodes with a bug: real processes in which one of the simulation's broken variants is switched on.

Python runs a `sitecustomize` module wherever it finds one on its path. The one written here patches
node processes as they start, and nothing else. A bug that no longer fits the code ends the node.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.replication.handoff.cleanup import StrayCleanup
from tests.simulation.mutants import hint_is_deleted_when_sent

ROOT = Path(__file__).parents[3]
AS_A_NODE_STARTS = """\
import os, sys, traceback
if "kvctl_node" in sys.orig_argv:
    try:
        import pytest
        from {module} import {name}
        {name}(pytest.MonkeyPatch())
    except Exception:
        traceback.print_exc()
        os._exit(1)
"""


def reads_ask_one_replica(patch: pytest.MonkeyPatch) -> None:
    """Whatever R is, the first answer will do."""
    first = property(lambda self: 1, lambda self, r: None)
    patch.setattr(GetCoordinator, "_r", first, raising=False)  # usually it is of each instance


def hints_are_deleted_when_sent(patch: pytest.MonkeyPatch) -> None:
    """...and the copies beside them with them, which alone would lose nothing."""

    def drop_copy(self: StrayCleanup, partition: int, key: bytes) -> None:
        self._replica.drop(partition, key)

    hint_is_deleted_when_sent(patch)
    patch.setattr(StrayCleanup, "enqueue", drop_copy)


def plant(
    bug: Callable[[pytest.MonkeyPatch], None], place: Path, patch: pytest.MonkeyPatch
) -> None:
    """Nodes that are started from now on have the bug; `place` is a directory for the hook."""
    place.mkdir(parents=True)
    hook = AS_A_NODE_STARTS.format(module=bug.__module__, name=bug.__name__)
    (place / "sitecustomize.py").write_text(hook)
    paths = [str(place), str(ROOT), str(ROOT / "node"), os.environ.get("PYTHONPATH", "")]
    patch.setenv("PYTHONPATH", os.pathsep.join(filter(None, paths)))
