"""Tests for the count of repeated keys once it no longer fits in memory."""

import sqlite3
from unittest import mock

import pytest

from kvctl.transfer.writes import repeated_keys
from kvctl.transfer.writes.repeated_keys import RepeatedKeys


def count(monkeypatch: pytest.MonkeyPatch) -> RepeatedKeys:
    monkeypatch.setattr(repeated_keys, "HASHES_MAX", 10)
    keys = RepeatedKeys()
    for number in [0, 0, *range(95), *range(0, 95, 5), 94]:
        keys.add(f"k{number}")
    return keys


def test_repeats_are_counted_across_spills(monkeypatch: pytest.MonkeyPatch) -> None:
    assert count(monkeypatch).finish() == 2 + 19 + 1


def test_a_full_disk_is_reported_instead_of_a_wrong_count(monkeypatch: pytest.MonkeyPatch) -> None:
    with mock.patch("sqlite3.connect", side_effect=sqlite3.OperationalError("disk is full")):
        keys = count(monkeypatch)
    assert (keys.finish(), keys.error) == (None, "disk is full")
