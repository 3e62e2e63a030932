"""Real node processes that run with a mutant enabled.

Python imports any `sitecustomize` module on its path at startup. The one written here patches only
nodes and their launcher. If the mutant no longer applies to the code, the node exits.
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.coordinator.linearizable.writes import Write
from kvctl_node.replication.handoff.stray_cleanup import StrayCleanup
from tests.simulation.mutants import hint_is_deleted_when_sent

ROOT = Path(__file__).parents[3]
STARTUP_HOOK = """\
import os, sys, traceback
if "-m kvctl_node" in " ".join(sys.orig_argv):
    try:
        import pytest
        from {module} import {name}
        {name}(pytest.MonkeyPatch())
    except Exception:
        traceback.print_exc()
        os._exit(1)
"""


def reads_wait_for_one_replica(patch: pytest.MonkeyPatch) -> None:
    """Complete every read after the first response, regardless of R."""
    first = property(lambda self: 1, lambda self, r: None)
    patch.setattr(GetCoordinator, "_r", first, raising=False)  # Normally an instance attribute.


def hints_are_deleted_when_sent(patch: pytest.MonkeyPatch) -> None:
    """Delete hints when they are sent, and drop the fallback node's records too.

    Deleting only the hints would lose no data.
    """

    def drop_copy(self: StrayCleanup, partition: int, key: bytes) -> None:
        self._replica.drop(partition, key)

    hint_is_deleted_when_sent(patch)
    patch.setattr(StrayCleanup, "enqueue", drop_copy)


def conditions_always_hold(patch: pytest.MonkeyPatch) -> None:
    """Apply a conditional write whatever the key holds."""
    patch.setattr(Write, "_unmet_condition", lambda self, current: "")


def install_mutant(
    mutant: Callable[[pytest.MonkeyPatch], None], directory: Path, patch: pytest.MonkeyPatch
) -> None:
    """Enable a mutant in all nodes that start later. The hook is written to `directory`."""
    directory.mkdir(parents=True)
    hook = STARTUP_HOOK.format(module=mutant.__module__, name=mutant.__name__)
    (directory / "sitecustomize.py").write_text(hook)
    paths = [str(directory), str(ROOT), str(ROOT / "node"), os.environ.get("PYTHONPATH", "")]
    patch.setenv("PYTHONPATH", os.pathsep.join(filter(None, paths)))
