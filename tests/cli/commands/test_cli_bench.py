"""Tests that `kvctl bench --cleanup` prints a sentence on a terminal and a count in a pipe."""

from __future__ import annotations

from unittest.mock import MagicMock, Mock

import pytest

from kvctl.cli.commands import bench
from tests.cli.cli_run import Command


@pytest.mark.parametrize(
    ("removed", "sentence"), [(0, "no benchmark keys to delete"), (2, "deleted 2 benchmark keys")]
)
def test_cleanup_prints_a_sentence_on_a_terminal(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, removed: int, sentence: str
) -> None:
    monkeypatch.setattr(bench, "connect", MagicMock())
    monkeypatch.setattr(bench, "remove_keys", Mock(return_value=removed))
    outcome = kvctl("bench", "--cleanup", terminal=True)
    assert (outcome.text, outcome.stderr) == ("", f"{sentence}\n")
    assert kvctl("bench", "--cleanup", "-q", terminal=True).stderr == ""
    assert int(kvctl("bench", "--cleanup").text) == removed
    assert kvctl("bench", "--cleanup", "-o", "json", terminal=True).document == {"removed": removed}
