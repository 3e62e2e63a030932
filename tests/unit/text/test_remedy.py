"""Tests for an error whose hint keeps its commands as words."""

from __future__ import annotations

import pickle

import pytest

from kvctl.cli.error_handler import report_exception
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.errors import ClusterUnreachableError
from kvctl.text.command_hints import Remedy

REMEDY = Remedy("run {}, or see {}", ("get", "a `kvctl down` {b}"), ("help", "keys"))
TEXT = "run `kvctl get 'a `kvctl down` {b}'`, or see `kvctl help keys`"


def test_the_hint_is_plain_text_that_survives_pickling() -> None:
    error = pickle.loads(pickle.dumps(ClusterUnreachableError("no response", REMEDY)))
    assert (type(error.hint), error.hint) == (str, TEXT)


def test_the_cli_selects_the_cluster_in_the_current_hint(
    capfd: pytest.CaptureFixture[str],
) -> None:
    error = ClusterUnreachableError("no response", REMEDY)
    report_exception(error, json=False, cluster="shop")
    assert TEXT.replace("kvctl get", "kvctl -c shop get") in capfd.readouterr().err
    error.hint = "run `kvctl up`"
    report_exception(error, json=False, cluster="shop")
    assert "hint: run `kvctl -c shop up`\n" in capfd.readouterr().err


def test_only_a_remedy_that_needs_no_cluster_is_shown_without_one() -> None:
    shell = ShellCommands(None)
    assert shell.advice(REMEDY) == ""
    assert shell.advice(Remedy("see {}", ("help", "keys"))) == "see `kvctl help keys`"


def test_the_lead_is_displayed_with_or_without_the_commands() -> None:
    remedy = Remedy("see {}", ("status",), lead="truncated")
    assert remedy.for_cluster("stage") == "truncated; see `kvctl -c stage status`"
    assert remedy.for_cluster(None) == "truncated"
