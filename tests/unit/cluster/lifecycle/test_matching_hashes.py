"""Tests of the comparison of Merkle hashes that spares `wipe` from reading every record."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kvctl.cluster.lifecycle import last_copies


@pytest.mark.parametrize(
    ("differing", "is_proven"),
    [
        ([set()], True),
        ([{1, 2}, {2, 3}, {1, 3}], True),
        ([{1, 2}, {2}, {2, 3}], False),
        ([{1}, {1}], False),
    ],
)
def test_a_range_is_proven_once_its_hashes_have_matched(monkeypatch, differing, is_proven):
    rounds = list(differing)

    def query_hashes(stores, nodes, name):
        changed = rounds.pop(0) if name == "n2" else ()
        return {(partition, "new" if partition in changed else "old") for partition in range(4)}

    nodes = Mock(broadcast=lambda *_: {"n1": SimpleNamespace(clean=True)})
    monkeypatch.setattr(last_copies, "AdminClient", lambda *_: nullcontext(nodes))
    monkeypatch.setattr(last_copies._Stores, "_query_hashes", query_hashes)
    snapshot = SimpleNamespace(hints=0, storage=SimpleNamespace(corrupt_sstables=()))
    state = Mock(query_running=lambda: {"n1": snapshot, "n2": snapshot}, config=Mock(partitions=4))
    assert last_copies._Stores(state).have_same_hashes(["n1"], ["n2"]) == is_proven
    assert not rounds
