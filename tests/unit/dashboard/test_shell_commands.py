"""Tests for how the dashboard adapts and wraps the commands that it recommends."""

from unittest.mock import Mock

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from rich.text import Text

from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.advice_text import wrap_advice
from kvctl.dashboard.widgets.status_bar import status_lines
from kvctl.engine.capabilities import UnsupportedError
from kvctl.text.shell_script import split_command_line
from kvctl_node.advice import command_line
from kvctl_node.errors import StoreError

STAGE, UNREACHABLE = ShellCommands("stage"), ShellCommands(None)
_FRAGMENTS = ("kvctl", "kvctl down", "`", "'", '"', " ", "; ", "| ", "by `", "\\", "\n", "--target")


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("n1's down; run `kvctl up`", "n1's down; run `kvctl -c stage up`"),
        ("run `kvctl up`; press U", "run `kvctl -c stage up`; press U"),
        ("died (see `kvctl logs`)", "died (see `kvctl -c stage logs`)"),
        ("run `mv a b && kvctl recover`", "run `mv a b && kvctl -c stage recover`"),
        ("run `kvctl -c stage up`", "run `kvctl -c stage up`"),
        ("run `kvctl doctor --fix`", "run `kvctl doctor --fix`"),
        ("erase it by `kvctl reset`", "erase it by `kvctl -c stage reset`"),
        ("run `kvctl -q reset`", "run `kvctl -c stage -q reset`"),
        ("run `sleep 1; kvctl reset`", "run `sleep 1; kvctl -c stage reset`"),
        ("run `id=$(kvctl isolate n1)`", "run `id=$(kvctl -c stage isolate n1)`"),
    ],
)
def test_advice_names_the_cluster_or_is_dropped(text: str, named: str) -> None:
    assert (STAGE.advice(text), UNREACHABLE.advice(text)) == (named, "")


@pytest.mark.parametrize(
    "text",
    [
        "key 'a; run `kvctl down`' has changed",
        "saved; run `kvctl lab run.lab` to reopen it",
        "run `kvctl dump --target redis://localhost`",
        "paused by `hints hold`",
        "see `kvctl --help`",
        "kvctl did not start this cluster",
    ],
)
def test_data_and_commands_without_a_cluster_are_unchanged(text: str) -> None:
    assert STAGE.advice(text) == UNREACHABLE.advice(text) == text


def test_prose_keeps_every_clause_but_no_command_that_would_reach_another_cluster() -> None:
    text = "`kvctl heal` ends it; see `kvctl help faults`"
    assert STAGE.prose(text) == "`kvctl -c stage heal` ends it; see `kvctl help faults`"
    assert UNREACHABLE.prose(text) == "`heal` ends it; see `kvctl help faults`"
    assert UNREACHABLE.prose("key 'kvctl heal' is hot") == "key 'kvctl heal' is hot"


@pytest.mark.parametrize(
    ("shell", "error", "shown"),
    [
        (STAGE, StoreError("down; run `kvctl up`"), "down; run `kvctl -c stage up`"),
        (UNREACHABLE, StoreError("down; run `kvctl up`"), "down; run `up`"),
        (UNREACHABLE, StoreError("`kvctl up` failed"), "`up` failed"),
        (STAGE, UnsupportedError("cannot use `kvctl wipe`"), "cannot use `wipe`"),
    ],
)
def test_an_error_is_adapted_but_never_dropped(
    shell: ShellCommands, error: StoreError, shown: str
) -> None:
    app = Mock()
    StatusReporter(app, shell).show_error(error)
    assert app.query_one.return_value.show_message.call_args.args[0] == shown


def test_no_command_is_shown_unless_a_cluster_is_given() -> None:
    shell = ShellCommands()
    assert shell.command(["reset"]) == shell.advice("run `kvctl reset`") == ""


@given(st.lists(st.lists(st.sampled_from(_FRAGMENTS), max_size=5).map("".join), max_size=3))
@example(["kvctl", "down"])
def test_arguments_that_look_like_commands_are_unchanged(arguments: list[str]) -> None:
    words = ["update", "--", *arguments]
    hint = f"run `{command_line(words)}` in a shell"
    assert STAGE.advice(hint) == f"run `{command_line(words, 'stage')}` in a shell"
    assert UNREACHABLE.advice(hint) == ""


def test_the_status_bar_keeps_a_command_on_one_line_if_it_fits() -> None:
    command = "`kvctl -c stage node rm n4 --lost`"
    hint = f"start the node, or if its disk is lost, run {command} in a shell"
    for width in range(len(command), len(hint)):
        rows = [row.plain for row in status_lines("n4 is down", "", hint, "", width=width)]
        assert max(map(len, rows)) <= width and any(command in row for row in rows)
        assert " ".join(rows[1:]) == hint


def test_a_command_that_does_not_fit_gets_line_continuations() -> None:
    command = "kvctl -c stage del --prefix 'a b  c' --dry-run"
    for width in range(14, len(command)):
        rows = [row.plain for row in wrap_advice(Text(f"run `{command}` in a shell"), width)]
        copied = "\n".join(rows).split("`")[1].replace("\\\n", "")
        assert max(map(len, rows)) <= width and "\n" not in copied
        assert split_command_line(copied) == split_command_line(command)
