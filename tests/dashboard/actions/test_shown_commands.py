"""Tests that commands shown by the dashboard work the same in a shell and at the `:` prompt."""

import re
import shutil
import subprocess
from collections.abc import Sequence
from os import fsdecode
from typing import Any
from unittest.mock import MagicMock

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace
from textual.widgets import Input

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.cli.app import find_command
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command
from kvctl.cli.registry import COMMANDS as CLI_COMMANDS
from kvctl.dashboard.actions import resolve
from kvctl.dashboard.actions.action import Action
from kvctl.dashboard.actions.commands import COMMANDS, resolve_command
from kvctl.dashboard.command_line import SHELL_ONLY_COMMANDS, parse_command
from kvctl.dashboard.model.partition_plan import connected_plan
from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.engine.roles import Settings
from kvctl.health.multi_dc_quorum import with_data_centers
from kvctl.text.shell_script import split_command_line
from kvctl.text.width import cell_width
from kvctl.text.wrap import wrap_command
from kvctl_node.advice import command_line
from kvctl_node.errors import InvalidRequestError
from tests.dashboard.dashboard_pilot import Dashboard, FakeCluster, busy_cluster, run_dashboard
from tests.dashboard.pages.hostile_text import KEYS
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    cluster_observation,
    view_after,
)

BASH = shutil.which("bash")
VIEW = view_after(*all_up())
DASHBOARD_ONLY_COMMANDS = {"help", "quit"}
"""Commands that exist only at the `:` prompt."""
argument_texts = st.text(
    st.characters(codec="utf-8", exclude_characters="\0"), min_size=1, max_size=12
)


def parse_with_cli(line: Sequence[str]) -> dict[str, Any]:
    """Parse the arguments after `kvctl` as the CLI does, raising its usage errors."""
    given: RawValues = {}
    command, rest = find_command(line, given)
    assert isinstance(command, Command)
    values = command.parse_values(command.parse_options(rest, given), given)
    return {**{name: as_text(value) for name, value in values.items()}, "command": command.path}


def as_text(value: Any) -> Any:
    """Decode bytes, because keys are bytes in the CLI but text in the dashboard."""
    if isinstance(value, list):
        return [as_text(item) for item in value]
    return fsdecode(value) if isinstance(value, bytes) else value


def action_for(name: str, *arguments: str) -> Action:
    action = resolve_command(VIEW, name, *arguments)
    assert isinstance(action, Action)
    return action


def key_actions(key: str, value: str) -> list[tuple[Action, dict[str, object]]]:
    """Return the actions on a key, each with the values that the CLI should parse from it."""
    versions = (SiblingVersion(("n1", 1), value), SiblingVersion(("n2", 1), f"{value}\n"))
    conflict = KeyConflict(key, (("n1", 1), ("n2", 1)), versions)
    resolve_values = {"command": "resolve", "key": key}
    put = action_for("put", "--", key, f"{value}.")  # a dash alone is standard input
    return [
        (put, {"command": "put", "key": key, "value": f"{value}."}),
        (action_for("get", "--", key), {"command": "get", "keys": [key]}),
        (action_for("del", "--", key), {"command": "del", "key": key}),
        (resolve.keep_sibling(conflict, ("n2", 1)), {**resolve_values, "pick": "n2:1"}),
        (
            resolve.merge_siblings(conflict),
            {**resolve_values, "value": resolve.merged_text(conflict)},
        ),
        (resolve.replace_siblings(conflict, value), {**resolve_values, "value": value}),
    ]


@pytest.mark.parametrize("cluster", [None, VIEW.cluster])
def test_every_action_command_parses_the_same_in_cli_and_dashboard(cluster: str | None) -> None:
    node_commands = ("kill", "start", "stop", "pause", "resume", "restart", "wipe", "isolate")
    for line in (
        *(f"{command} n2" for command in node_commands),
        *("partition n1,n2 n3", "link n1>n2 --drop", "heal", "heal f1", "node add --dc b"),
        *("node rm n2", "config set r=1 w=3 mode=strict", "hints hold", "hints release"),
        *("handoff", "handoff n1", "merkle n1 n2", "repair", "repair n1,n2", "restart --all"),
        *("link n1>n2 --delay 100ms", "isolate n1 --in --for 5s", "kill n2 --for 5s"),
        *("put k -- -5", "put k v -w 3", "get -r 1 -- -k"),
    ):
        action = parse_command(line, VIEW, ())
        assert isinstance(action, Action)
        shown = command_line(action.words, cluster or "")
        parsed = parse_with_cli(split_command_line(shown)[1:])
        assert line.startswith(parsed["command"]) and parsed["cluster"] == cluster
        again = parse_command(shown, VIEW, ())
        assert isinstance(again, Action) and again.words == action.words


@pytest.mark.parametrize(
    ("line", "same"),
    [
        ("kill @b", "kill n2 n4"),
        ("kill --all", "kill @a @b"),
        ("restart --all", "stop @a @b"),
        ("partition @a @b", "partition n1,n3,n5 n2,n4"),
        ("isolate @b", "partition n2,n4"),
        ("link n1>@b --drop", "link n1>n2 n1>n4 --drop"),
    ],
)
def test_node_selectors_expand_at_the_prompt(line: str, same: str) -> None:
    observation = cluster_observation()
    nodes = tuple(replace(node, dc="ab"[index % 2]) for index, node in enumerate(observation.nodes))
    view = view_after(replace(observation, nodes=nodes))
    actual, expected = (parse_command(text, view, ()) for text in (line, same))
    assert isinstance(actual, Action) and isinstance(expected, Action)
    assert (actual.downed_nodes, cut_links(actual)) == (expected.downed_nodes, cut_links(expected))


def cut_links(action: Action) -> set[tuple[str, str]]:
    return {link for fault in action.faults if fault.cuts for link in fault.links}


@pytest.mark.parametrize(
    ("line", "options", "cut"),
    [
        ("link n1>n2 --delay 100ms --for 5s", {"delay_ms": 100, "for_s": 5}, set()),
        ("link n1>n2 --kind hint", {"loss": 1.0, "messages": "hint"}, set()),
        ("link n1>n2 --loss 100%", {"loss": 1.0}, {("n1", "n2")}),
    ],
)
def test_link_options_reach_the_cluster_and_the_preview(
    line: str, options: dict[str, object], cut: set[tuple[str, str]]
) -> None:
    action, cluster = action_for(*line.split()), FakeCluster()
    undo = action.perform(cluster).undo
    assert cluster.calls == [("link", "n1>n2", options)]
    assert cut_links(action) == cut
    assert undo is not None and undo.words == ("heal", "f1")


@pytest.mark.ci
@given(argument_texts, argument_texts)
@example("-dash", "--value")
@example("it's", "$(touch pwned)")
@example("a\x1b[2J", "\u202e\n")
def test_command_preserves_any_key_and_value(key: str, value: str) -> None:
    for action, expected in key_actions(key, value):
        shown = command_line(action.words)
        parsed = parse_with_cli(split_command_line(shown)[1:])
        assert {name: parsed[name] for name in expected} == expected
        if action.words[0] != "resolve":
            again = parse_command(shown, VIEW, ())
            assert isinstance(again, Action) and again.words == action.words


@pytest.mark.parametrize(
    ("line", "method", "options"),
    [
        ("put k v --ttl 10m -w 3", "put", {"ttl_s": 600, "w": 3}),
        ("del k --context abc", "delete", {"context": "abc"}),
        ("get k --repair blocking", "get", {"repair": "blocking"}),
    ],
)
def test_the_prompt_passes_an_operations_options_to_the_client(line, method, options) -> None:
    engine = MagicMock()
    client = engine.connect.return_value.__enter__.return_value
    client.get.return_value.found = False
    parse_command(line, VIEW, ()).perform(engine)
    assert getattr(client, method).call_args.kwargs == options


@pytest.mark.skipif(BASH is None, reason="needs bash")
def test_shell_passes_the_exact_arguments_to_kvctl() -> None:
    assert BASH is not None
    script = 'kvctl() { printf "%s\\0" "$@" END; }\n'
    expected: list[str] = []
    for key in KEYS:
        for action, _ in key_actions(key, f"{key}'$(touch pwned)`id`\\"):
            script += "\n".join([command_line(action.words, "demo"), ""])
            script += "\n".join([*wrap_command(action.words, "demo", width=30), ""])
            expected += [*("-c", "demo", *action.words, "END") * 2]
    process = subprocess.run([BASH], input=script.encode(), check=True, capture_output=True)
    assert process.stdout.decode().split("\0")[:-1] == expected


def test_command_is_omitted_if_a_shell_cannot_express_it() -> None:
    for action, _ in key_actions("a\0b", "v"):
        assert command_line(action.words) == ""
    versions = (SiblingVersion(("n1", 1), "a", is_cut=True), SiblingVersion(("n2", 1), "b"))
    assert resolve.merge_siblings(KeyConflict("k", (("n1", 1), ("n2", 1)), versions)).words == ()


@pytest.mark.parametrize(
    ("line", "refusal"),
    [
        ("kvctl -c other kill n1", "only run commands on cluster 'demo'"),
        ("scan user:", "`scan` is not available in the dashboard"),
        ("put k -", "standard input"),
        ("put k", "missing argument VALUE"),
        ("config set r=x", "r must be a positive integer"),
        ("node rm n1,n2", "exactly one node"),
        ("merkle n1", "missing argument NODE"),
        ("link n1>n2", "no effect specified"),
        ("link n1>n2 --delay soon", "--delay"),
        ("kill n1 --fro 5s", "unknown option --fro"),
        ("kill n1 -c other", "only run commands on cluster 'demo'"),
        ("down --purge --cluster=other", "only run commands on cluster 'demo'"),
        ("down -ycother --frob", "only run commands on cluster 'demo'"),
        ("scan -vc other", "only run commands on cluster 'demo'"),
        ("exec true -c other", "only run commands on cluster 'demo'"),
        ("exec -- sh -c other", "`exec` is not available in the dashboard"),
        ("partition n1 --dry-run", "`partition --dry-run` is not available in the dashboard"),
        ("node cancel", "`node cancel` is not available in the dashboard"),
        ("kvctl", "missing command"),
        ("node", "missing subcommand"),
        ("del", "KEY"),
        ("logs n1 n2", "one node"),
        ("config set timing.hint_ttl_ms=5000", "hint_ttl_ms"),
        ("kill n9", "unknown node 'n9'"),
        ("kill 'n1", "unclosed quote"),
    ],
)
def test_invalid_prompt_command_is_rejected(line: str, refusal: str) -> None:
    with pytest.raises(InvalidRequestError, match=refusal):
        parse_command(line, VIEW, ())


def test_every_cli_command_works_at_the_prompt_or_is_marked_shell_only() -> None:
    pages = tuple(PAGES.values())
    assert CLI_COMMANDS.keys() - COMMANDS.keys() - set(pages) == SHELL_ONLY_COMMANDS
    for name, page in (("status", "nodes"), ("events", "timeline")):
        assert parse_command(name, VIEW, pages) == f"app.show_page('{page}')"
    assert parse_command("logs n2", VIEW, pages) == "app.show_node('logs', 'n2')"


def test_every_usage_line_parses_and_has_no_shell_metacharacters() -> None:
    for name in COMMANDS.keys() - DASHBOARD_ONLY_COMMANDS:
        line = COMMANDS[name].usage.replace("...", "").replace("[N]", "[5]")
        line = line.replace("DURATION", "1s")
        bare = re.sub(r"\[[^]]*\]", "", line)
        choices = [
            choice for group in re.findall(r"\[([^]]*)\]", line) for choice in group.split("|")
        ]
        for shown in (bare, *(bare + choice for choice in choices)):
            parse_with_cli(split_command_line(shown))
            unquoted = re.sub(r"'[^']*'", "", shown)
            assert not set("<>|&;()$`*?!#") & set(unquoted), f"a shell would act on {shown}"


# ------------------------------------------------------------ Rendering


@pytest.mark.ci
def test_displayed_commands_are_never_truncated_and_keep_the_cluster_option() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("ctrl+p")
        dashboard.app.screen.query_one("Input", Input).value = "handoff"
        await dashboard.until(lambda: COMMANDS["handoff"].usage in dashboard.text)
        await dashboard.press("escape")
        for length, notice in ((30, "acknowledged"), (60, "command too long to show")):
            dashboard.app.interpreter.run(f"put {'k' * length} {'v' * length}")
            await dashboard.until(lambda notice=notice: notice in dashboard.notice)
            is_complete = f"[kvctl put {'k' * length} {'v' * length}]" in dashboard.lines
            assert is_complete == ("kvctl put" in dashboard.text) == (length == 30)
        dashboard.app.status.shell = ShellCommands("demo")
        await dashboard.play(("P", ("pause", "n1"), "[kvctl -c demo pause n1]"))
        await dashboard.press("X", "h")
        assert "kvctl -c demo partition n1,n2 n3,n4,n5" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))


def test_long_command_wraps_with_line_continuations() -> None:
    plan = connected_plan(tuple(f"node-{index}" for index in range(8)))
    for index in range(7):
        plan = plan.with_link_toggled((f"node-{index}", f"node-{index + 1}"))
    for arguments in (plan.command(), ("resolve", "👧" * 10, "--value", "x")):
        rows = wrap_command(arguments, width=40)
        assert len(rows) > 1 and all(cell_width(row) <= 40 for row in rows)
        assert all(row.endswith(" \\") for row in rows[:-1])
        assert split_command_line("\n".join(rows).replace("\\\n", "")) == ["kvctl", *arguments]


@pytest.mark.parametrize("level", ["local", "quorum"])
def test_setting_a_quorum_says_if_the_default_level_ignores_it(level: str) -> None:
    view = replace(VIEW, quorum=with_data_centers(VIEW.quorum, {"n1": "a", "n2": "b"}, level))
    engine = MagicMock(Settings, **{"config.quorum": VIEW.quorum})
    result = resolve_command(view, "config", "set", "w", "3").perform(engine)
    assert ("--level quorum" in result.message) == (level == "local")
