"""Tests that `Cluster().supervisor` stays compatible with programs written for earlier releases."""

from __future__ import annotations

import inspect
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import Mock, call

import pytest

from kvctl._compat.supervisor import Supervisor
from kvctl.api import Cluster
from kvctl.errors import ClusterNotFoundError
from kvctl_node.errors import InvalidRequestError
from tests.cli.stopped_cluster import make_cluster


@pytest.mark.parametrize(
    ("earlier", "now"),
    [
        (call.kill("shop", ["n1", "n2"], for_s=1.0), call.kill("n1", "n2", for_s=1.0)),
        (call.kill("shop", nodes=["n1"]), call.kill("n1")),
        (call.start("shop", timeout_s=7.0), call.start()),
        (call.up("shop", timeout_s=7.0), call.up()),
        (call.set_quorum("shop", r=1), call.set_quorum(r=1)),
    ],
)
def test_supervisor_takes_the_cluster_name_first_and_nodes_as_a_list(
    earlier: Any, now: Any, tmp_path: Path
) -> None:
    cluster = Mock(Cluster, timeout_s=30.0)
    method, args, options = earlier
    getattr(Supervisor(tmp_path, {"shop": cluster}.__getitem__), method)(*args, **options)
    assert cluster.mock_calls == [now]
    assert cluster.timeout_s == options.get("timeout_s", 30.0)


def test_home_without_a_cluster_name_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(InvalidRequestError, match="`name` is required"):
        Cluster(home=tmp_path)


def test_status_raises_before_the_cluster_is_started() -> None:
    with pytest.raises(ClusterNotFoundError, match="not been started"):
        Cluster(nodes=3).status()


def test_set_at_start_reports_old_and_new_values(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    make_cluster()
    supervisor = Cluster(name="shop").supervisor
    settings = {"timing.suspect_after_ms": "6000", "autoscale.high": "70"}
    changes = supervisor.set_at_start("shop", settings)
    assert ("timing.suspect_after_ms", 6000) in [(change.name, change.after) for change in changes]
    assert all(change.before != change.after for change in changes)
    assert supervisor.set_at_start("shop", settings) == ()


def test_the_import_path_and_constructor_of_0_2_0_work(monkeypatch, tmp_path):
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    make_cluster()
    old = import_module("kvctl.cluster.supervisor").Supervisor
    for supervisor in (old(tmp_path), old(), old(tmp_path, lock_wait_s=1.0, command="test")):
        assert [summary.name for summary in supervisor.list_clusters()] == ["shop"]
        assert supervisor.running_pids("shop") == {}


def test_cluster_accepts_none_as_its_timeout():
    assert Cluster(nodes=1, timeout_s=None).timeout_s is None


def test_the_signature_of_cluster_names_its_parameters():
    assert list(inspect.signature(Cluster).parameters)[:2] == ["nodes", "name"]
