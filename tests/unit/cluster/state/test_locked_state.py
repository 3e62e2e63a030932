"""Tests that a command waits for the nodes whose blocks it releases."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.paths import cluster_directory
from kvctl_node.config.forced_removals import ForcedRemoval


def test_recording_a_release_waits_until_the_node_has_noticed_it(tmp_path: Path) -> None:
    directory = cluster_directory("shop", tmp_path)
    directory.path.mkdir(parents=True)
    directory.write_format()
    state = LockedState(directory, directory.save(new_config("shop", UpOptions())[0]))
    removal = ForcedRemoval(epoch=1)
    state.record_removals({"n1": removal, "n2": removal})
    is_blocked = {"n1": [True, True, False], "n2": [True]}

    def query_running(names):
        assert state.removals == {"n2": removal}
        return {name: SimpleNamespace(blocked=is_blocked[name].pop(0)) for name in names}

    state.query_running = query_running
    state.record_removals({"n2": removal})
    assert is_blocked == {"n1": [], "n2": [True]}
