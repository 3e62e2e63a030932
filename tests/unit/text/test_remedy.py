"""Tests for an error whose hint keeps its commands as words."""

import pickle

import pytest

from kvctl.cli.error_handler import report_exception
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.errors import ClusterUnreachableError
from kvctl.text.command_hints import JoinedHints, Remedy, format_hint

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


def test_facts_are_displayed_as_they_are() -> None:
    fact = "`kvctl down` {}"
    remedy = Remedy("move {path}, and run {}", ("up",), path=fact)
    assert remedy.for_cluster("stage") == f"move {fact}, and run `kvctl -c stage up`"


@pytest.mark.parametrize(
    ("words", "needs_option", "needs_cluster"),
    [
        (("status",), True, True),
        (("-c", "other", "up"), False, True),
        (("doctor", "--fix"), False, True),
        (("dump", "--target", "redis://localhost"), False, False),
        (("lab", "run.lab"), False, False),
        (("--help",), False, False),
    ],
)
def test_words_and_text_select_the_cluster_alike(words, needs_option, needs_cluster) -> None:
    remedy = Remedy("run {}", words)
    for hint in (remedy, str(remedy)):
        assert ("-c stage" in format_hint(hint, "stage")) == needs_option
        assert format_hint(hint, None) == ("" if needs_cluster else str(remedy))


def test_a_command_that_no_shell_can_pass_is_not_displayed() -> None:
    assert str(Remedy("run {}", ("resolve", "a\0b"), lead="a conflict")) == "a conflict"


def test_joined_hints_omit_those_that_are_empty_or_cannot_be_followed() -> None:
    hints = JoinedHints(Remedy("run {}", ("up",)), "", "see `kvctl logs`", "wait", separator=" or ")
    assert hints.for_cluster("a") == "run `kvctl -c a up` or see `kvctl -c a logs` or wait"
    assert hints.for_cluster(None) == "wait"
    assert hints and not JoinedHints("", "")
