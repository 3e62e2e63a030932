"""Tests for the bounds on the tables of long vector clocks."""

import pytest

from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.replication.replica import long_clocks


@pytest.fixture
def clocks(monkeypatch):
    monkeypatch.setattr(long_clocks, "KEYS_MAX", 2)
    return long_clocks.LongClocks()


def test_full_queue_ignores_keys_until_it_is_emptied(clocks):
    for key in (b"a", b"b", b"c"):
        clocks.enqueue(key)
    assert clocks.take_queued() == [b"a", b"b"]
    clocks.enqueue(b"c")
    assert clocks.take_queued() == [b"c"]


def test_least_recently_checked_key_is_evicted_and_prunes_nothing(clocks):
    entries = EMPTY_CONTEXT.with_dot("n1#1", 1, 0)
    for key in (b"a", b"b", b"a", b"c"):
        clocks.mark_obsolete(key, encode_context(entries))
    assert clocks.obsolete_entries(b"b") == EMPTY_CONTEXT
    assert clocks.obsolete_entries(b"a") == clocks.obsolete_entries(b"c") == entries
