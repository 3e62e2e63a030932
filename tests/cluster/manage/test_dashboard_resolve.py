"""Tests for resolving siblings from the dashboard and undoing the resolution, on a real node."""

from collections.abc import Iterator

import pytest

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.api import Cluster
from kvctl.dashboard.actions.example_conflict import create_conflict
from kvctl.dashboard.actions.key_requests import (
    ChangedMeanwhileError,
    resolve_siblings,
    restore_siblings,
)
from kvctl.dashboard.actions.resolve import keep_sibling
from kvctl.dashboard.node_queries import Lookups
from kvctl.dashboard.widgets.sibling_panes import summarize_value
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=1) as running:
        yield running


@pytest.mark.parametrize("chosen", [b"green", None])
def test_undo_restores_siblings_unless_the_key_was_written_since(
    cluster: Cluster, chosen: bytes | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    engine = open_engine(EngineOptions(cluster.name))
    key = f"color{chosen!r}"
    with cluster.client() as client:
        for value in ("red", "blue"):
            client.put(key, value, blind=True)
        client.delete(key, blind=True)
        siblings = client.get(key).siblings
        dots = [version.dot for version in siblings]
        resolution = resolve_siblings(engine, key, dots, lambda _: chosen)
        assert client.get(key).value == chosen

        restore_siblings(engine, key, resolution)
        restored = client.get(key).siblings
        assert {version.value for version in restored} == {b"red", b"blue", None}

        with pytest.raises(ChangedMeanwhileError, match="nothing was undone"):
            restore_siblings(engine, key, resolution)
        assert client.get(key).siblings == restored


@pytest.mark.parametrize("kept", ["counter 5", "set {red}", "plain"])
def test_any_sibling_of_a_counter_or_a_set_can_be_kept(
    cluster: Cluster, kept: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    engine = open_engine(EngineOptions(cluster.name))
    with cluster.client() as client:
        if kept.startswith("set"):
            client.set_add(kept, "red")
        else:
            client.increment(kept, 5)
        client.put(kept, "plain", blind=True)
        (conflict,) = (item for item in Lookups(engine).conflicts().keys if item.key == kept)
        (dot,) = (item.dot for item in conflict.versions if summarize_value(item) == kept)

        action = keep_sibling(conflict, dot)
        result = action.perform(engine)

        assert action.preview[-1] == "This cannot be undone." and result.undo is None
        (survivor,) = client.get(kept).siblings
        expected = {"counter 5": b"5", "set {red}": (b"red",), "plain": b"plain"}
        assert (survivor.elements or survivor.value) == expected[kept]


def test_an_example_conflict_uses_a_new_key_and_undo_deletes_it_unless_it_has_changed(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    engine = open_engine(EngineOptions(cluster.name))
    with cluster.client() as client:
        client.put("example:cart1", "mine")
        for _ in range(2):  # The second conflict replaces the tombstone of the first.
            undo = create_conflict(ClusterView()).perform(engine).undo
            values = [version.value for version in client.get("example:cart2").siblings]
            assert sorted(values) == [b"milk\nbread", b"milk\neggs"]
            undo.perform(engine)
            assert not client.get("example:cart2").found
        client.put("example:cart2", "mine")
        with pytest.raises(ChangedMeanwhileError):
            undo.perform(engine)
        assert [client.get(f"example:cart{number}").value for number in (1, 2)] == [b"mine"] * 2
