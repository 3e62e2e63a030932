"""Tests that a guessed command, option or argument leads to the right one."""

import re

import pytest

from kvctl.cli.guesses.commands import is_harmless
from kvctl.cli.guesses.options import hint_for_option
from kvctl.cli.registry import COMMANDS
from tests.cli.cli_run import Command

pytestmark = pytest.mark.usefixtures("shop")

PATHS = [
    path
    for name, entry in COMMANDS.items()
    for path in (name, *(f"{name} {command}" for command in entry.subcommands))
]
CHANGING = {
    *("up", "down", "put", "del", "incr", "resolve", "load", "restore", "recover", "salvage"),
    *("kill", "stop", "restart", "pause", "wipe", "reset", "check", "bench", "run", "exec"),
    *("partition", "isolate", "link", "clock", "disk", "heal", "repair", "handoff", "compact"),
    *("node", "node add", "node rm", "node replace", "node set", "node cancel"),
    *("set add", "set rm"),
    *("config set", "config edit", "autoscale on", "autoscale off", "gateway redis", "gateway off"),
}


def hint_for(kvctl: Command, line: str) -> str:
    outcome = kvctl("-o", "json", *line.split())
    assert (outcome.code, outcome.stdout) == (2, b"")
    return str(outcome.error["hint"])


def suggested_commands(hint: str) -> list[str]:
    return [span.removeprefix("kvctl ") for span in re.findall("`(.+?)`", hint)]


@pytest.mark.parametrize(
    ("line", "command"),
    [
        *((line, "node add") for line in ("add-node", "addNode", "addnode", "node_add", "grow")),
        *((line, "node rm") for line in ("remove-node", "remove n2", "delete node n2")),
        *((line, "status") for line in ("list nodes", "cluster status", "node show")),
        ("delete-cluster", "down"),
        ("cluster stop", "down"),
        ("crash n1", "kill"),
        ("stop-all", "stop"),
        ("add-latency", "link"),
        ("set-quorum", "config set"),
        ("autoscale enable", "autoscale on"),
        ("node n1 stop", "stop"),
        ("set remove", "set rm"),
        ("faults clear", "heal"),
        ("GET k", "get"),
        ("dash", "dashboard"),
        *((line, "restart") for line in ("restat", "restarrt", "restert")),
        ("nod", "node"),
        ("helo", "help"),
        ("step", "lab"),  # Not `stop`.
        ("benchmrak", "bench"),
        ("tablehistograms", "metrics"),
        ("anti-entropy", "merkle n1 n2 --explain"),
        ("vector-clock", "why user:1"),  # Not `clock`, which injects a fault.
        ("preflist", "where user:1 --explain"),
        ("architecture", "help architecture"),
        ("tls", "help records tls"),  # Not `ls`.
        ("get k --watch", "watch"),
        ("ring user:1", "where user:1"),
        ("stop cluster", "down"),
        ("merkle", "merkle n1 n2"),
    ],
)
def test_a_guess_leads_to_a_command(line: str, command: str, kvctl: Command) -> None:
    names = suggested_commands(hint_for(kvctl, line))
    assert next(name for name in names if name != line.split(maxsplit=1)[0]) == command


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("put k v --verbose", "--explain"),
        ("put k v --expire 5s", "--ttl"),
        ("get k --stale", "--allow-stale"),
        ("up --strict", "--mode strict"),
        ("up --replication-factor 2", "--replicas"),
        ("status -w", "--watch"),
        ("bench --threads 2", "--clients"),
        ("up 3", "-n 3"),
        ("up replicas=2", "--replicas 2"),
        ("up cassandra", "--engine cassandra"),
        ("events n1", "--node n1"),
        ("put k v 10s", "--ttl 10s"),
        ("kill n1 10s", "--for 10s"),
    ],
)
def test_a_guess_leads_to_an_option(line: str, option: str, kvctl: Command) -> None:
    assert hint_for(kvctl, line) == f"did you mean {option}?"


@pytest.mark.parametrize("line", ["gossip n1", "status n1", "hints n1"])
def test_a_node_leads_to_the_commands_that_take_one(line: str, kvctl: Command) -> None:
    assert {"logs n1", "inspect --node n1"} <= set(suggested_commands(hint_for(kvctl, line)))


@pytest.mark.parametrize(
    ("line", "names"), [("put k v --frob", ["-w", "--ttl"]), ("node frob", ["add", "replace"])]
)
def test_the_main_choices_are_listed_if_nothing_fits(
    line: str, names: list[str], kvctl: Command
) -> None:
    assert set(names) <= set(re.findall(r"[\w-]+", hint_for(kvctl, line)))


@pytest.mark.parametrize(
    "line",
    ["data", "restart-all", "show-deleted", "list-removed", "unwipe", "pipe", "remove-node n1"],
)
def test_a_vague_guess_does_not_lead_to_data_loss(line: str, kvctl: Command) -> None:
    destructive = {"wipe", "del", "salvage", "node rm --lost", "down --purge"}
    assert destructive.isdisjoint(suggested_commands(hint_for(kvctl, line)))


def test_an_unknown_option_leads_only_to_a_harmless_command() -> None:
    words = {word for path in PATHS for word in path.split()}
    hints = [hint_for_option("get", f"--{word}", (), [f"--{word}"]) for word in words - {"heal"}]
    suggested = {name for hint in hints for name in re.findall(r"`([a-z ]+)` \(", str(hint))}
    assert {"watch", "node changes"} <= suggested
    assert suggested.isdisjoint(CHANGING)


def test_the_commands_that_change_a_cluster_are_not_marked_as_harmless() -> None:
    assert set(PATHS) >= CHANGING
    assert not list(filter(is_harmless, CHANGING))
    for entry in COMMANDS.values():
        assert set(entry.harmless_subcommands) <= entry.subcommands.keys()


@pytest.mark.parametrize(
    "word",
    ["", "-", "é", "\x1b[2J", "a" * 100_000, "up" * 20, "a'b c", "\udcff"],
    ids=lambda word: ascii(word[:8]),
)
def test_any_word_gets_a_printable_usage_error(word: str, kvctl: Command) -> None:
    for words in ([word], ["node", word], ["show", word], ["ring", word], ["ring", f"--x{word}"]):
        outcome = kvctl(*words)
        assert outcome.code == 2 and "\x1b" not in outcome.stderr


@pytest.mark.usefixtures("store")
def test_a_verb_that_was_taken_as_a_prefix_is_pointed_out(kvctl: Command) -> None:
    outcome = kvctl("conflicts", "list")
    assert outcome.code == 0 and "prefix" in outcome.stderr


@pytest.mark.usefixtures("simulated")
def test_quorums_can_be_written_in_capitals(kvctl: Command) -> None:
    assert kvctl("-c", "demo", "put", "k", "v", "-W", "3").code == 0
    assert kvctl("-c", "demo", "get", "k", "-R", "all").text == "v"
    assert kvctl("-c", "demo", "get", "k", "-R", "9") == kvctl("-c", "demo", "get", "k", "-r", "9")
    assert kvctl("-c", "shop", "up", "-N", "x") == kvctl("-c", "shop", "up", "--replicas", "x")
