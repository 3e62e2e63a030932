"""The form of the command line itself: options, help, errors, exit codes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from kvctl.cli.command_table import ALIASES, COMMANDS
from kvctl.cli.habits import hint_for_command
from kvctl.cli.invocation import all_commands
from kvctl.output.text.manual_pages import page_text
from kvctl_node import VERSION
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored
from tests.cli.shown_lines import problem_of
from tests.cli.stopped_cluster import make_cluster

HELP = "kvctl get --help shows how it is used."


def test_every_command_explains_itself_and_each_of_its_options(kvctl: Command) -> None:
    found = list(all_commands())
    for command in found:
        outcome = kvctl(*command.path.split(), "--help")
        assert outcome.code == 0 and f"Usage: kvctl {command.path}" in outcome.text
        assert [one.name for one in command.parameters if not one.about] == []
        for one in command.parameters:
            assert not one.flags or ", ".join(one.flags) in outcome.text
    summaries = {one.path: one.summary for one in found if " " not in one.path}
    assert summaries == {
        name: entry.summary for name, entry in COMMANDS.items() if not entry.is_group
    }


def test_help_lists_every_command_with_its_summary(kvctl: Command) -> None:
    outcome = kvctl("--help")
    assert outcome.code == 0
    for name, entry in COMMANDS.items():
        assert re.search(rf"^  {name} +{re.escape(entry.summary)}$", outcome.text, re.M), name
    assert kvctl("help", "node").text == kvctl("node", "--help").text
    assert "run.lab" in kvctl("lab", "--help").text, "the examples of the usual command"


@pytest.mark.parametrize("line", [(), ("config",), ("-o", "json", "node")])
def test_without_a_command_the_help_is_shown_as_an_error(
    line: tuple[str, ...], kvctl: Command
) -> None:
    outcome = kvctl(*line)
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert outcome.stderr.startswith("Usage: kvctl")


def test_version_works_before_and_after_a_command(kvctl: Command) -> None:
    assert kvctl("--version").text == f"kvctl {VERSION}\n"
    assert kvctl("get", "--version", "k").text == f"kvctl {VERSION}\n"


@pytest.mark.parametrize(
    ("line", "message", "hint"),
    [
        ("gte k", "there is no command 'gte'.", "did you mean get?"),
        ("frobnicate", "there is no command 'frobnicate'.", "kvctl --help lists the commands."),
        ("member list", "there is no command 'member'.", "did you mean status?"),
        ("endpoint health", "there is no command 'endpoint'.", "did you mean status --check?"),
        ("n1 kill", "there is no command 'n1'.", "did you mean kill n1?"),
        ("node remove n1", "there is no command 'node remove'.", "did you mean node rm?"),
        ("config shwo", "there is no command 'config shwo'.", "did you mean show?"),
        ("get k --explian", "there is no option --explian.", "did you mean --explain?"),
        ("link n1>n2 --cut", "there is no option --cut.", "did you mean --drop?"),
        ("status --json", "there is no option --json.", "did you mean -o json?"),
        ("put k v --w 2", "there is no option --w.", "did you mean -w?"),
        ("events --last 5", "there is no option --last.", "did you mean --tail?"),
        ("up --node 3", "there is no option --node.", "did you mean --nodes?"),
        (
            "get --prefix user:",
            "there is no option --prefix.",
            "kvctl scan PREFIX lists the keys that begin so, with their values.",
        ),
        (
            "put x -5",
            "there is no option -5.",
            "a value that begins with a dash goes after --: kvctl put KEY -- -5.",
        ),
        ("get", "KEY is missing.", HELP),
        ("get k --mode", "--mode needs a value.", HELP),
        ("get k --explain=yes", "--explain takes no value.", ""),
        ("get k --mode stric", "--mode is sloppy or strict, not 'stric'.", ""),
        ("get k -r 0", "-r takes a whole number from 1 on, not '0'.", ""),
        ("lab --seed -1", "--seed takes a whole number from 0 to 1e+18, not '-1'.", ""),
        ("node add --count 999", "--count takes a whole number from 1 to 256, not '999'.", ""),
        ("up --capacity n1", "--capacity takes NODE=X,..., not 'n1'.", ""),
        (
            "get k --timeout soon",
            "--timeout is not a duration: 'soon'.",
            "write a number and a unit, such as 200ms, 5s, 10m or 1h30m.",
        ),
        (
            "put a b c",
            "c is one word too many.",
            "a value with spaces is one word in quotes: kvctl put KEY 'TWO WORDS'.",
        ),
        ("stop", "no node was named.", "name nodes, or say --all."),
        ("kill n1 --all", "--all and names of nodes contradict each other.", ""),
        ("put k v --blind --context x", "--blind and --context contradict each other.", ""),
        ("up --fg --no-wait", "--fg and --no-wait contradict each other.", ""),
        ("bench -r 1", "-r and -w are for --target.", "`kvctl config set r=2` changes a cluster."),
        (
            "config set replicas=5",
            "there is no setting 'replicas'.",
            "N, the number of copies, is fixed when a cluster is made: kvctl up --replicas N.",
        ),
    ],
)
def test_a_usage_error_is_one_sentence_a_hint_and_exit_code_2(
    line: str, message: str, hint: str, kvctl: Command
) -> None:
    outcome = kvctl(*line.split())
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert outcome.stderr.splitlines() == [f"error: {message}", *[f"hint: {hint}"] * bool(hint)]
    as_json = kvctl("-o", "json", *line.split()).error
    assert as_json == {"code": 2, "kind": as_json["kind"], "message": message, "hint": hint}


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("status n1", "kvctl status shows n1 among the others; kvctl logs n1 prints what it says."),
        ("down n1", "kvctl stop n1 stops one node."),
        ("down shop", "kvctl -c NAME down is for the cluster of that name."),
        ("kill all", "--all means all nodes."),
        (
            "exec n1 sh",
            "it is a node, and runs no commands; kvctl exec -- CMD runs one on this machine.",
        ),
        ("node add 2", "kvctl node add --count 2 adds as many."),
        ("backup FILE", "name a directory; it is made if it is not there."),
        ("backup FILE/new", "name a directory; it is made if it is not there."),
        (
            "restore FILE",
            "name the directory of a backup; kvctl load FILE loads a file of records.",
        ),
        ("restore DIR/backup.json", "kvctl restore DIR restores the backup it is of."),
        ("check --out FILE", "name a new directory; it is made."),
        ("check --analyse FILE", "name a directory that kvctl check --out made."),
    ],
)
def test_what_is_mistaken_for_something_else_leads_to_the_right_command(
    line: str, hint: str, kvctl: Command, tmp_path: Path
) -> None:
    for name in ("people.csv", "backup.json"):
        (tmp_path / name).write_text("id,name\n")
    make_cluster()
    for word, place in {"FILE": tmp_path / "people.csv", "DIR": tmp_path}.items():
        line, hint = line.replace(word, str(place)), hint.replace(word, str(place))
    outcome = kvctl(*line.split())
    assert outcome.code == 2
    assert outcome.stderr.splitlines()[1] == f"hint: {hint}"


def test_every_command_that_is_suggested_for_a_habit_exists() -> None:
    suggested = re.findall(r"^\| `[a-z].* \| `([a-z].*)` \|$", page_text("coming-from"), re.M)
    assert len(suggested) > 30
    problems = [problem_of(one.split()) for one in suggested]
    assert [one for one in problems if one.startswith("there is no")] == []


@pytest.mark.parametrize(
    ("wrong", "hint"),
    [
        ("statsu", "did you mean status?"),
        ("strat", "did you mean start?"),  # a slip of the finger may change something
        ("pput", "did you mean put?"),
        ("stat", "did you mean status?"),  # and not start
        ("heap", "did you mean help?"),  # and not heal
        ("top", "did you mean status --watch?"),  # and not stop
        ("partitions", "did you mean ring?"),  # and not partition
        ("partion", "did you mean partition?"),
        ("show", "kvctl --help lists the commands."),
        ("write", "did you mean put?"),  # and not wait
    ],
)
def test_a_suggestion_never_leads_from_reading_to_changing(wrong: str, hint: str) -> None:
    assert hint_for_command(wrong) == hint


def test_help_knows_topics_before_commands_then_words_and_commands(kvctl: Command) -> None:
    for asked, told in {
        "events": "| `hint_stored` |",  # errors point there
        "config explain": "Usage: kvctl config explain",
        "rm": "Usage: kvctl del",
        "merkle tree": "$ kvctl ",
        "Tombstones": "$ kvctl ",
        "exit code 3": "code 3**: Unavailable: definitely not applied.",
        "3": "code 3**: Unavailable: definitely not applied.",
        "vector clock": "**version vector, vector clock, clock**",
    }.items():
        assert told in kvctl("help", *asked.split()).text, asked
    assert "did you mean exit-codes?" in kvctl("help", "exit").stderr
    assert kvctl("help", "99").code == kvctl("help", "moon").code == 2
    assert "kvctl help keys" in kvctl("help", "context", "-o", "json").document["text"]
    assert kvctl("help", "put", "-o", "json").document["text"] == kvctl("put", "--help").text


def test_words_of_other_tools_that_mean_the_same_work(kvctl: Command, store: FakeClient) -> None:
    for word in ("rm", "delete"):
        store.put("k", "v")
        assert kvctl(word, "k").code == 0
        assert not store.get("k").found
    assert kvctl("list").code == 0
    assert kvctl("health").code == 5  # there is no cluster
    assert all(words[0] in COMMANDS for words in ALIASES.values())
    assert not ALIASES.keys() & COMMANDS.keys()


def test_global_options_stand_anywhere_and_the_later_one_wins(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects["k"] = stored(b"v")
    assert kvctl("-o", "json", "get", "k").document["key"] == "k"
    assert kvctl("-ojson", "get", "k", "--output=plain").stdout == b"v"
    kvctl("-c", "a", "--timeout", "2s", "get", "k", "-c", "b")
    assert store.connected == {"cluster": "b", "timeout_s": 2.0, "dc": None, "level": None}
    assert kvctl("config", "-o", "json", "explain", "r=1").document["r"] == 1
