"""Tests that the prompt gives every argument of every command its effect, or else refuses it."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from unittest.mock import MagicMock

import pytest

from kvctl.cluster.engine import BuiltinEngine
from kvctl.dashboard.actions.commands import COMMANDS, ClusterCommand, usages
from kvctl.dashboard.actions.syntax import Syntax
from kvctl.dashboard.command_line import parse_command
from kvctl.dashboard.pages import PAGES, UNNUMBERED_PAGES
from kvctl.engine.capabilities import Capability
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import LinkFault
from tests.dashboard.dashboard_pilot import Dashboard, FakeCluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, view_after

PAGE_NAMES = (*PAGES.values(), *UNNUMBERED_PAGES)
VIEW = view_after(*all_up())
OPERANDS = {
    **dict.fromkeys(("kill", "start", "stop", "pause", "resume", "restart", "wipe"), "n1"),
    **dict.fromkeys(("get", "del", "incr", "where", "inspect", "why"), "k"),
    **dict.fromkeys(("put", "set add", "set rm"), "k v"),
    **dict.fromkeys(("isolate", "node rm"), "n1"),
    "node set": "n1 --capacity 3",
    "partition": "n1,n2 n3,n4,n5",
    "link": "'n1>n2' --delay 5ms",
    "clock": "n1 --skew 1h",
    "disk": "n1 --delay 5ms",
    "config set": "r=1",
}
"""The arguments without which a command is invalid."""
VALUES = ("2", "7s", "30%", "n4", "strict", "json", "gossip")
CUT: dict[str, Any] = {"kind": "partition", "links": (("n1", "n2"),), "drop": True}
ALWAYS_IN_EFFECT = ("--no-wait", "--plan")
"""The dashboard never waits for a node to be ready, and shows every plan before it commits."""


def command_paths() -> Iterator[str]:
    yield from (name for name in PAGE_NAMES if name not in COMMANDS)
    for name, command in COMMANDS.items():
        if isinstance(command, ClusterCommand):
            yield from (syntax.path for syntax in command.syntaxes)
        else:
            yield name


def extra_arguments(path: str) -> Iterator[str]:
    """Yield stray words, and each option that the shell's command of the same name has."""
    yield from ("n3", "stray", "--stray", "-o json")
    if path in COMMANDS or path not in PAGE_NAMES:
        with suppress(InvalidRequestError):  # The shell has no `quit`.
            for option in Syntax(path).definition.parameters:
                if option.flags and str(option) not in ALWAYS_IN_EFFECT:
                    values = [""] if option.kind is bool else VALUES
                    yield from (f"{option} {value}" for value in values)


def effect_of(line: str) -> str:
    """Return the screen that a line opens, or else the calls that it makes to the engine."""
    resolved = parse_command(line, VIEW, PAGE_NAMES)
    if isinstance(resolved, str):
        return resolved
    engine = MagicMock(BuiltinEngine, capabilities=frozenset(Capability))
    engine.kill.return_value = engine.start.return_value = engine.restart.return_value = ()
    engine.members().config = FakeCluster().config
    with suppress(TypeError, ValueError, AttributeError):  # It cannot describe a mock's response.
        resolved.perform(engine)
    return re.sub(r" id='\d+'| at 0x\w+", "", repr(engine.mock_calls))


@pytest.mark.parametrize("path", list(command_paths()))
def test_no_argument_is_ignored(path: str) -> None:
    line = f"{path} {OPERANDS.get(path, '')}"
    plain, ignored = effect_of(line), []
    assert plain == effect_of(line), "only an argument may change the effect"
    for extra in extra_arguments(path):
        with suppress(InvalidRequestError):
            if effect_of(f"{line} {extra}") == plain:
                ignored.append(extra)
    assert not ignored


def usage_forms(usage: str) -> Iterator[str]:
    """Yield the shortest and the longest command that a usage line describes."""
    samples = {
        **{"NODE...": "n1 n2", "NODE,...": "n1,n2", "NODE NODE": "n1 n2", "NODE": "n1"},
        **{"KEY...": "a b", "LINK...": "n1>n2 n2>n3", "NAME=VALUE...": "r=1 w=3"},
        **{"DURATION": "1s", "hold|release": "hold", "N": "2", "C": "2"},
    }
    for form in (re.sub(r"\[.*?\]", "", usage), re.sub(r"[][]", "", usage)):
        yield re.sub(r"NODE NODE|\S+", lambda word: samples.get(word[0], word[0]), form)


@pytest.mark.parametrize("usage", [usage for usage, _ in usages()])
def test_the_help_lists_only_forms_that_are_accepted(usage: str) -> None:
    for form in usage_forms(usage):
        parse_command(form, VIEW, PAGE_NAMES)


@pytest.mark.slow
@pytest.mark.parametrize("read_only", [False, True])
def test_only_a_writable_dashboard_reveals_faults(read_only: bool) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        faults = [LinkFault(id="f1", hidden=True, **CUT), LinkFault(id="f2", **CUT)]
        vars(dashboard.cluster)["faults"] = lambda: faults
        if read_only:
            await dashboard.play((":faults --reveal", None, "read-only"))
        else:
            await dashboard.play((":faults --reveal", ("reveal_faults",), "revealed 1 fault "))
            del faults[0]
            await dashboard.play((":faults --reveal", ("reveal_faults",), "no faults are hidden"))
        await dashboard.play((":faults", None, ""))
        assert dashboard.app.page.NAME == "timeline"

    run_dashboard(scenario, *all_up(), read_only=read_only)
