"""Tests for how `kvctl doctor --fix` compares `lost+found` with the cluster."""

from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.cluster.lost_found import diagnoses
from kvctl.cluster.state.locked_state import LockedState
from kvctl_node.storage.lost_found import SAVED_FILE, LostFound
from tests.cli.stopped_cluster import make_cluster


def test_the_comparison_reads_the_diagnosed_cluster_and_accepts_no_stale_value(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    make_cluster("other")
    directory = make_cluster("shop")
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "default"))
    entry = LostFound(directory.path).add("n1", "its disk was stale", may_be_last_copy=True)
    (entry / SAVED_FILE).touch()
    monkeypatch.setattr("kvctl.client.client.Client", constructor := MagicMock())
    monkeypatch.setattr(diagnoses, "Recovery", recovery := Mock())
    state = LockedState(directory, directory.load())

    next(diagnoses.lost_found_diagnoses(state, is_running=True, fix=True)).apply_fix()

    assert constructor.call_args.args[0].name == "shop"
    assert constructor.call_args.kwargs["allow_stale"] is False
    client = constructor.return_value.__enter__.return_value
    recovery.assert_called_once_with(state, client, write=False)
