"""Tests for the output of `kvctl bench` on a terminal and in a pipe."""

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


def test_metrics_are_plain_numbers_in_a_pipe(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    report = Mock(error_samples=(), interrupted=False, failure=None, removed=0, errors=0)
    report.to_json.return_value = {"ops": 1200, "ops_per_s": 2400.4, "p99_ms": 999.7}
    monkeypatch.setattr(bench, "connect", MagicMock())
    monkeypatch.setattr(bench, "run_bench", Mock(return_value=report))
    assert kvctl("bench").text.split()[1::2] == ["1200", "2400", "1000"]
    assert "1,200" in kvctl("bench", terminal=True).text
