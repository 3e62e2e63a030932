"""Tests that a command waits for the nodes whose blocks it releases."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from kvctl.cluster.state import locked_state
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.caller import Caller
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.paths import cluster_directory
from kvctl_node.config.forced_removals import ForcedRemoval

BLOCKED, SERVING = ({"n1": SimpleNamespace(blocked=blocked)} for blocked in (True, False))
SILENT = {}
ROUNDS = 4


@pytest.mark.parametrize(
    ("is_running", "responses", "warns"),
    [
        (True, [BLOCKED, BLOCKED, SERVING], False),
        (True, [SILENT, BLOCKED, SERVING], False),
        (True, [BLOCKED] * ROUNDS, True),
        (True, [SILENT] * ROUNDS, True),
        (False, [SILENT], False),
    ],
)
def test_recording_a_release_waits_until_the_node_confirms_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_running: bool, responses: list, warns: bool
) -> None:
    directory = cluster_directory("shop", tmp_path)
    directory.path.mkdir(parents=True)
    directory.write_format()
    warnings: list[str] = []
    config = directory.save(new_config("shop", UpOptions())[0])
    state = LockedState(directory, config, Caller(warn=warnings.append))
    removal = ForcedRemoval(epoch=1)
    state.record_removals({"n1": removal, "n2": removal})
    unread = list(responses)

    def query_running(names):
        assert (names, state.removals) == (["n1"], {"n2": removal})
        return unread.pop(0)

    state.query_running = query_running
    monkeypatch.setattr(locked_state, "poll", lambda *_, **__: range(ROUNDS))
    monkeypatch.setattr(locked_state, "running_nodes", lambda _: ["n1"] * is_running)
    state.record_removals({"n2": removal})
    assert not unread
    assert any("n1" in warning for warning in warnings) == warns
