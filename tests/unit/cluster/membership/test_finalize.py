"""Tests that finalizing a change saves N and capacities and keeps the configuration valid."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.membership.finalize import _sync_capacities, _sync_quorum
from kvctl.cluster.membership.local_deployment import discard_node
from kvctl.cluster.state.autoscale import AutoscaleState, read_state, write_state
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.base import EngineOptions
from kvctl.engine.change_request import reweight_request
from kvctl.engine.config_diff import with_capacities
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.extensions.autoscaler.daemon import is_enabled
from kvctl.paths import cluster_directory
from kvctl_node.config import AutoscaleConfig, QuorumConfig
from kvctl_node.errors import ConfigError


def locked_state(home: Path, options: UpOptions) -> LockedState:
    directory = cluster_directory("shop", home)
    directory.path.mkdir(parents=True)
    directory.write_format()
    return LockedState(directory, directory.save(new_config("shop", options)[0]))


def sync_replication_factor(state: LockedState, n: int, **replicas: int) -> None:
    snapshot: Any = SimpleNamespace(ring_epoch=4, quorum=QuorumConfig(n, 2, 2), replicas=replicas)
    _sync_quorum(state, {"n1": snapshot})


def test_autoscale_bounds_grow_with_the_replication_factor(tmp_path: Path) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=3, replicas=2))
    state.save(replace(state.config, autoscale=AutoscaleConfig(enabled=True, min=2, max=2)))
    sync_replication_factor(state, 3)
    assert state.directory.load().autoscale == AutoscaleConfig(enabled=True, min=3, max=3)


def test_discarded_node_is_removed_from_the_autoscaler_state(tmp_path: Path) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=5))
    write_state(state.directory, AutoscaleState(added=("n4", "n5")))
    discard_node(state, "n4", is_empty=True)
    assert read_state(state.directory).added == ("n5",)


def test_autoscaling_stays_enabled_while_no_node_runs(tmp_path: Path) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=3))
    state.save(replace(state.config, autoscale=AutoscaleConfig(enabled=True)))
    assert is_enabled(BuiltinEngine(EngineOptions("shop", home=tmp_path)))


def test_clock_limit_grows_with_the_replication_factor(tmp_path: Path) -> None:
    dcs = {"a": 3, "b": 3, "c": 3}
    state = locked_state(tmp_path, UpOptions(dc=dcs, dc_replicas={**dcs, "c": 2}))
    sync_replication_factor(state, 9, **dcs)
    assert state.directory.load().limits.clock_entries == 22


@pytest.mark.parametrize(
    ("epoch", "pending", "capacity", "is_rolled_back"),
    [
        pytest.param(5, False, 1.0, True, id="rolled back"),
        pytest.param(5, False, 0.3, False, id="completed"),
        pytest.param(8, False, 2.0, False, id="changed again later"),
        pytest.param(4, True, 1.0, False, id="in progress"),
        pytest.param(0, False, 1.0, False, id="unknown epoch"),
    ],
)
def test_new_capacity_is_kept_unless_the_change_was_rolled_back(
    tmp_path: Path, epoch: int, pending: bool, capacity: float, is_rolled_back: bool
) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=3))
    change = reweight_request(state.config, {"n1": 0.3})
    state.save(with_capacities(state.config, change.capacities))
    newest: Any = SimpleNamespace(epoch=epoch, pending=pending, capacities={"n1": capacity})
    _sync_capacities(state, newest)
    assert change.was_rolled_back(state.directory.load(), {"n1": 1.0}) == is_rolled_back


def test_invalid_configuration_is_not_saved(tmp_path: Path) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=3))
    with pytest.raises(ConfigError, match="N=3 exceeds the number of nodes"):
        state.save(replace(state.config, nodes=state.config.nodes[:2]))
    assert state.directory.load().names == ("n1", "n2", "n3")


@pytest.mark.ci
def test_each_force_removed_disk_with_the_same_name_is_kept(tmp_path: Path) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=4))
    original = state.config
    for content in ("first", "second"):
        state.save(original)
        state.directory.node("n4").mkdir(parents=True)
        (state.directory.node("n4") / "data.sqlite").write_text(content)
        discard_node(state, "n4", is_empty=False)
    kept = sorted(path.read_text() for path in state.directory.path.rglob("data.sqlite"))
    assert kept == ["first", "second"]
    assert not state.directory.node("n4").exists()


def test_removed_disk_takes_no_name_that_lost_found_has(tmp_path: Path) -> None:
    state = locked_state(tmp_path, UpOptions(nodes=4))
    (state.directory.path / "lost+found/n4.1").mkdir(parents=True)
    state.directory.node("n4").mkdir(parents=True)
    discard_node(state, "n4", is_empty=False)
    assert [path.name for path in state.directory.path.glob("removed/*")] == ["n4.2"]
