"""Tests for how a node learns of watches, and exempts their keys from sampling."""

import fcntl
from unittest.mock import Mock

import pytest

from kvctl.cli.watch.registration import registered
from kvctl.paths import ClusterDirectory
from kvctl_node.config.node_layout import WATCHES_FOLDER
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import NoArguments
from kvctl_node.runtime.watched_prefixes import WatchedPrefixes


@pytest.fixture
def outbox():
    """Return an outbox that has used up its burst, and skipped one write."""
    outbox = Outbox()
    while outbox.admit_write_event(b"k", 1.0):
        pass
    return outbox


@pytest.fixture
def refresh(tmp_path, outbox):
    prefixes = WatchedPrefixes(tmp_path, outbox)
    return lambda: prefixes.on_command(NoArguments(), Mock()).prefixes


def test_each_count_names_the_prefixes_that_it_excludes(tmp_path, outbox, refresh):
    directory = ClusterDirectory(tmp_path)
    with registered(directory, "a"), registered(directory, "é"):
        assert refresh() == ("a", "é")
        keys = ["a1", "b", "é1", "ba"]
        assert [key for key in keys if outbox.admit_write_event(key.encode(), 1.0)] == ["a1", "é1"]
    assert refresh() == ()
    assert not outbox.admit_write_event(b"a1", 1.0)
    counts = [event.details() for event in outbox.events]
    assert counts == [{"count": 1}, {"count": 2, "watched": ("a", "é")}]


def test_the_file_of_a_killed_watch_is_deleted(tmp_path, refresh):
    with registered(ClusterDirectory(tmp_path), ""):
        stale = tmp_path / WATCHES_FOLDER / "stale"
        stale.write_text("a")
        assert refresh() == ("",)
        assert not stale.exists()


def test_a_file_that_is_deleted_before_it_is_locked_is_replaced(tmp_path, refresh, monkeypatch):
    flock = fcntl.flock

    def lock_after_a_poll(descriptor, operation):
        monkeypatch.setattr(fcntl, "flock", flock)
        assert refresh() == ()
        flock(descriptor, operation)

    monkeypatch.setattr(fcntl, "flock", lock_after_a_poll)
    with registered(ClusterDirectory(tmp_path), "a"):
        assert refresh() == ("a",)


def test_a_failed_read_keeps_the_prefix(tmp_path, refresh, monkeypatch):
    with registered(ClusterDirectory(tmp_path), "a"):
        refresh()
        monkeypatch.setattr(fcntl, "flock", Mock(side_effect=OSError))
        assert refresh() == ("a",)
