"""Tests for an error whose hint keeps its commands as words."""

import pickle

import pytest

from kvctl.cli.error_handler import report_exception
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.errors import ClusterUnreachableError
from kvctl.text.command_hints import format_hint
from kvctl_node.advice import Advice

ADVICE = Advice("run {}, or see {}", ("get", "a `kvctl down` {b}"), ("help", "keys"))
TEXT = "run `kvctl get 'a `kvctl down` {b}'`, or see `kvctl help keys`"


def test_the_hint_is_plain_text_that_survives_pickling() -> None:
    error = pickle.loads(pickle.dumps(ClusterUnreachableError("no response", ADVICE)))
    assert (type(error.hint), error.hint) == (str, TEXT)


def test_the_cli_selects_the_cluster_in_the_current_hint(
    capfd: pytest.CaptureFixture[str],
) -> None:
    error = ClusterUnreachableError("no response", ADVICE)
    report_exception(error, json=False, cluster="shop")
    assert TEXT.replace("kvctl get", "kvctl -c shop get") in capfd.readouterr().err
    error.advice = "run `kvctl up`"
    report_exception(error, json=False, cluster="shop")
    assert "hint: run `kvctl -c shop up`\n" in capfd.readouterr().err


def test_only_advice_that_needs_no_cluster_is_shown_without_one() -> None:
    shell = ShellCommands(None)
    assert shell.advice(ADVICE) == ""
    assert shell.advice(Advice("see {}", ("help", "keys"))) == "see `kvctl help keys`"


def test_a_plain_clause_is_displayed_with_or_without_the_commands() -> None:
    advice = Advice.join("truncated", Advice("see {}", ("status",)))
    assert format_hint(advice, "stage") == "truncated; see `kvctl -c stage status`"
    assert format_hint(advice, None) == "truncated"


def test_facts_are_displayed_as_they_are() -> None:
    fact = "`kvctl down` {}"
    advice = Advice("move {path}, and run {}", ("up",), path=fact)
    assert format_hint(advice, "stage") == f"move {fact}, and run `kvctl -c stage up`"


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
    advice = Advice("run {}", words)
    for hint in (advice, str(advice)):
        assert ("-c stage" in format_hint(hint, "stage")) == needs_option
        assert format_hint(hint, None) == ("" if needs_cluster else str(advice))


def test_a_command_that_no_shell_can_pass_is_not_displayed() -> None:
    assert str(Advice.join("a conflict", Advice("run {}", ("resolve", "a\0b")))) == "a conflict"


def test_joined_hints_omit_those_that_are_empty_or_cannot_be_followed() -> None:
    hints = Advice.join(Advice("run {}", ("up",)), "", "see `kvctl logs`", "wait", separator=" or ")
    assert format_hint(hints, "a") == "run `kvctl -c a up` or see `kvctl -c a logs` or wait"
    assert format_hint(hints, None) == "wait"
    assert hints and not Advice.join("", "")


def test_advice_that_is_added_twice_is_displayed_once() -> None:
    assert str(Advice.join(Advice.join("wait", ADVICE), ADVICE)) == f"wait; {TEXT}"


def test_equal_advice_is_displayed_once() -> None:
    def start(node: str, waiting: list[str]) -> Advice:
        return Advice("run {} for {waiting}", ("start", node), waiting=waiting)

    distinct = [start("n1", ["a"]), start("n2", ["a"]), start("n1", ["b"])]
    joined = Advice.join(*distinct, start("n1", ["a"]), start("n2", ["a"]))
    assert str(joined) == "; ".join(map(str, distinct))


def test_a_nested_list_keeps_its_own_separator() -> None:
    either = Advice.join(Advice("run {}", ("up",)), "wait", separator=", or ")
    assert format_hint(Advice.join("n1 is down", either), None) == "n1 is down; wait"


def test_advice_is_immutable() -> None:
    with pytest.raises(AttributeError):
        ADVICE.wording = "run {}"
