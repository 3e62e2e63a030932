"""Tests for command-line syntax: options, help, usage errors and suggestions."""

import re
from pathlib import Path

import pytest

from kvctl.cli.app import check_options
from kvctl.cli.equivalents import equivalents
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.guesses.commands import hint_for_command
from kvctl.cli.parsing import group_parameters
from kvctl.cli.registration import all_commands
from kvctl.cli.registry import ALIASES, COMMANDS
from kvctl_node import VERSION
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.codec import PROTOCOL_VERSION
from kvctl_node.storage.migrations import FORMAT_VERSION
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.shown_lines import command_words, find_problem
from tests.cli.stopped_cluster import make_cluster

HELP = "run `kvctl get --help` for usage"
NO_SUGGESTION = "run `kvctl --help` to list the commands"
DASH = "use -- before a value that starts with a dash: `kvctl put KEY -- -5`"
QUORUMS = "use -r to set the read quorum and -w to set the write quorum"


def test_every_command_and_option_has_help(kvctl: Command) -> None:
    found = list(all_commands())
    for command in found:
        outcome = kvctl(*command.path.split(), "--help")
        assert outcome.code == 0 and f"Usage: kvctl {command.path}" in outcome.text
        assert "<class" not in outcome.text, "a required option has no default to show"
        assert [parameter.name for parameter in command.parameters if not parameter.help] == []
        for parameter in set(command.parameters) - set(group_parameters(GlobalOptions)):
            assert not parameter.flags or ", ".join(parameter.flags) in outcome.text
    summaries = {entry.path: entry.summary for entry in found if " " not in entry.path}
    assert summaries == {
        name: entry.summary for name, entry in COMMANDS.items() if not entry.is_group
    }
    assert {entry.path: entry.summary for entry in found if " " in entry.path} == {
        f"{group} {name}": summary
        for group, entry in COMMANDS.items()
        for name, summary in entry.subcommands.items()
    }


def test_the_root_help_begins_with_getting_started(kvctl: Command) -> None:
    assert re.findall(r"^(\w.*):$", kvctl("--help").text, re.M)[0] == "Getting started"


def test_everyday_commands_are_on_the_first_screen_of_the_help(kvctl: Command) -> None:
    lines = kvctl("--help").text.splitlines()
    first_words = [line.split()[0] if line else "" for line in lines]
    assert {"up", "down", "status", "dashboard", "put", "get"} <= set(first_words[:26])
    assert first_words.index("salvage") > max(map(first_words.index, ("demo", "where", "check")))


def test_global_options_are_listed_only_in_the_root_help(kvctl: Command) -> None:
    root = kvctl("--help").text
    for option in group_parameters(GlobalOptions):
        assert f"\n  {', '.join(option.flags)}" in root
    assert all(name in root for name in ("KVCTL_HOME", "KVCTL_CLUSTER", "NO_COLOR"))
    for line in ("get", "node", "node add"):
        text = kvctl(*line.split(), "--help").text
        assert "Global options:\n  Run `kvctl --help`" in text
        assert "--no-color" not in text and "--cluster" not in text


@pytest.mark.parametrize(
    ("name", "flags"),
    [("up", ["--engine", "--cassandra-version", "--set", "--schema"]), ("status", ["--keyspace"])],
)
def test_cassandra_options_are_listed_last(kvctl: Command, name: str, flags: list[str]) -> None:
    main, _, rest = kvctl(name, "--help").text.partition("\nCassandra options:")
    assert "\nOptions:" in main
    assert re.findall(r"^  (-\S+)", rest, re.M) == flags


def test_diagram_formats_are_listed_only_where_they_apply(kvctl: Command) -> None:
    assert "<table|plain|json|jsonl|shiviz|mermaid>" in kvctl("events", "--help").text
    assert "|mermaid>" in kvctl("lab", "open", "--help").text
    for text in (kvctl("--help").text, kvctl("get", "--help").text, kvctl("ls", "-oxml").stderr):
        assert "jsonl" in text and "shiviz" not in text and "mermaid" not in text
    for diagram in ("shiviz", "mermaid"):
        assert kvctl("-o", diagram, "events").code == 5, "accepted, but there is no cluster"
        assert f"does not support -o {diagram}" in kvctl("-o", diagram, "ls").stderr


@pytest.mark.parametrize("name", ["get", "put", "del", "up", "check"])
def test_the_help_explains_each_quorum_mode_by_name(name: str, kvctl: Command) -> None:
    text = " ".join(kvctl(name, "--help").text.split())
    assert re.search(r"`sloppy`[^.]* counts fallback nodes [^.]*`strict` counts only primary", text)


def test_help_lists_every_command_with_its_summary(kvctl: Command) -> None:
    outcome = kvctl("--help")
    assert outcome.code == 0
    for name, entry in COMMANDS.items():
        assert re.search(rf"^  {name} +{re.escape(entry.summary)}$", outcome.text, re.M), name
    assert kvctl("help", "node").text == kvctl("node", "--help").text
    assert "run.lab" in kvctl("lab", "--help").text, "the default command's examples"


@pytest.mark.parametrize("line", [("config",), ("-o", "json", "node")])
def test_missing_command_prints_help_as_an_error(line: tuple[str, ...], kvctl: Command) -> None:
    outcome = kvctl(*line)
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert outcome.stderr.startswith("Usage: kvctl")


def test_kvctl_alone_prints_one_screen_of_valid_commands(kvctl: Command) -> None:
    outcome = kvctl()
    lines = outcome.stderr.splitlines()
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert len(lines) < 23
    assert max(map(len, lines)) < 80
    shown = [line.strip().split("  ")[0].split()[1:] for line in lines if line.startswith("  ")]
    assert {"up", "dashboard", "demo", "lab"} <= {words[0] for words in shown}
    for words in shown:
        check_options(words)
    assert "`kvctl --help`" in lines[-1]


def test_version_works_before_and_after_a_command(kvctl: Command) -> None:
    assert kvctl("--version").text == f"kvctl {VERSION}\n"
    assert kvctl("get", "--version", "k").text == f"kvctl {VERSION}\n"


@pytest.mark.parametrize(
    ("line", "message", "hint"),
    [
        ("gte k", "unknown command 'gte'", "did you mean `get`?"),
        ("frobnicate", "unknown command 'frobnicate'", NO_SUGGESTION),
        ("member list", "unknown command 'member'", "did you mean `status`?"),
        ("endpoint health", "unknown command 'endpoint'", "did you mean `status --check-quorum`?"),
        ("n1 kill", "unknown command 'n1'", "did you mean `kill n1`?"),
        ("config shwo", "unknown command 'config shwo'", "did you mean `show`?"),
        ("get k --explian", "unknown option --explian", "did you mean --explain?"),
        ("link n1>n2 --cut", "unknown option --cut", "did you mean --drop?"),
        ("status --jsonl", "unknown option --jsonl", "did you mean -o jsonl?"),
        (
            "up -c three.toml",
            "invalid cluster name 'three.toml'",
            "-c selects a cluster; use `--config three.toml` to read a configuration file",
        ),
        ("put k v --w 2", "unknown option --w", "did you mean -w?"),
        ("events --last 5", "unknown option --last", "did you mean --tail?"),
        ("up --node 3", "unknown option --node", "did you mean --nodes?"),
        (
            "get --prefix user:",
            "unknown option --prefix",
            "run `kvctl scan PREFIX` to list matching keys and their values",
        ),
        ("put x -5", "unknown option -5", DASH),
        ("get", "missing argument KEY", f"follow the example `kvctl get user:1`, or {HELP}"),
        ("get k --mode", "--mode requires a value", HELP),
        ("get k --explain=yes", "--explain does not take a value", ""),
        ("get k --mode stric", "--mode must be sloppy or strict, not 'stric'", ""),
        ("hints n9", "the argument must be hold or release, not 'n9'", ""),
        (
            "get k -r 0",
            "-r must be a positive integer, not '0'",
            "specify a number of replicas, or use one, quorum or all",
        ),
        ("lab --seed -1", f"--seed must be an integer from 0 to {10**18}, not '-1'", ""),
        ("node add --count 999", "--count must be an integer from 1 to 256, not '999'", ""),
        ("up --capacity n1", "--capacity must have the form NODE=X,..., not 'n1'", ""),
        (
            "get k --timeout soon",
            "--timeout must be a duration, not 'soon'",
            "use a number with a unit, such as 200ms, 5s, 10m or 1h30m",
        ),
        (
            "put a b c",
            "unexpected argument 'c'",
            "put one key at a time, and quote a value that contains spaces: "
            "`kvctl put KEY 'TWO WORDS'`",
        ),
        ("stop", "no nodes specified", "specify one or more nodes, or use --all"),
        ("kill n1 --all", "--all cannot be used together with node names", ""),
        ("put k v --blind --context x", "--blind and --context cannot be used together", ""),
        ("up --fg --no-wait", "--fg and --no-wait cannot be used together", ""),
        (
            "config set replicas=5",
            "unknown setting 'replicas'",
            "set the replication factor when you create the cluster, with `kvctl up --replicas N`",
        ),
    ],
)
def test_usage_error_prints_a_message_and_hint_and_exits_with_code_2(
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
        ("down n1", "run `kvctl stop n1` to stop a single node"),
        ("down shop", "use -c to select a cluster: `kvctl -c shop down`"),
        ("kill all", "run `kvctl kill --all` to select all nodes"),
        (
            "exec n1 sh",
            "omit the node name: `kvctl exec -- CMD` runs a command on this machine, not on a node",
        ),
        ("node add 2", "run `kvctl node add --count 2` to add that many nodes"),
        ("backup FILE", "specify a directory; it is created if it does not exist"),
        ("backup FILE/new", "specify a directory; it is created if it does not exist"),
        (
            "restore FILE",
            "specify a backup directory, or run `kvctl load FILE` to import a file of records",
        ),
        (
            "restore DIR/backup.json",
            "run `kvctl restore DIR` to restore the backup that contains this file",
        ),
        ("check --out FILE", "pass a directory to --out; kvctl creates it if necessary"),
        ("check --analyse FILE", "pass a directory created by `kvctl check --out`"),
    ],
)
def test_common_mistake_gets_a_hint_with_the_right_command(
    line: str, hint: str, kvctl: Command, tmp_path: Path
) -> None:
    for name in ("people.csv", "backup.json"):
        (tmp_path / name).write_text("id,name\n")
    make_cluster()
    for placeholder, path in {"FILE": tmp_path / "people.csv", "DIR": tmp_path}.items():
        line, hint = line.replace(placeholder, str(path)), hint.replace(placeholder, str(path))
    outcome = kvctl(*line.split())
    assert outcome.code == 2
    assert outcome.stderr.splitlines()[1] == f"hint: {hint}"


def test_every_equivalent_of_a_foreign_command_exists() -> None:
    cells = {equivalent for _, equivalent in equivalents()}
    suggested = [cell.strip("`").split() for cell in cells if re.fullmatch("`[a-z][^`]*`", cell)]
    suggested += [words for cell in cells for words in command_words(cell)]
    assert len(suggested) > 50
    assert find_problem(["frobnicate"]).startswith("unknown")
    assert [words for words in suggested if find_problem(words).startswith("unknown")] == []


def test_each_foreign_name_has_one_equivalent() -> None:
    typed = [words for words, _ in equivalents()]
    assert len(typed) == len(set(typed))


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("put k -5 -w 2", DASH),
        ("put k -text", DASH),
        ("put k -----BEGIN", DASH),
        ("put k v --consistency quorum", QUORUMS),
        ("get k --consistency=one", QUORUMS),
        ("link n1>n2 --latency 5ms", "did you mean --delay?"),
        ("link n1>n2 --drop=50%", "use --loss to drop a percentage of the messages"),
        ("node resize n1", "did you mean `node set`?"),
        ("drain n1", "did you mean `stop`?"),
        ("unrestore", NO_SUGGESTION),
        ("node add --weight 2", "did you mean --capacity?"),
        (
            "resolve k two words",
            "resolve one key at a time, as with `xargs -n 1`, and quote a value that contains "
            "spaces: "
            "`kvctl resolve KEY 'TWO WORDS'`",
        ),
        ("bring", "did you mean `ring`?"),
        *((word, NO_SUGGESTION) for word in ("sing", "login")),
    ],
)
def test_a_suggestion_is_given_only_when_it_is_plausible(
    line: str, hint: str, kvctl: Command
) -> None:
    outcome = kvctl(*line.split())
    assert (outcome.code, outcome.stderr.splitlines()[1]) == (2, f"hint: {hint}")


@pytest.mark.parametrize(
    ("wrong", "hint"),
    [
        ("statsu", "status"),
        ("strat", "start"),  # A typo may suggest a mutating command.
        ("pput", "put"),
        ("stat", "status"),  # Not `start`.
        ("heap", "help"),  # Not `heal`.
        ("top", "status --watch"),  # Not `stop`.
        ("partitions", "ring"),  # Not `partition`.
        ("partion", "partition"),
        ("show", "kvctl status"),
        ("write", "put"),  # Not `wait`.
    ],
)
def test_read_only_intent_never_suggests_a_mutating_command(wrong: str, hint: str) -> None:
    assert hint_for_command(wrong).split("`")[1] == hint


def test_help_resolves_topics_commands_and_glossary_terms(kvctl: Command) -> None:
    for query, expected in {
        "events": "| `hint_stored` |",  # Error hints refer to this topic.
        "config explain": "Usage: kvctl config explain",
        "rm": "Usage: kvctl del",
        "lab puzzles": "Usage: kvctl lab puzzles",
        "json status": "The output of `kvctl status`",
        "Cluster.kill": "SIGKILL",
        "merkle tree": "$ kvctl ",
        "failures Disk failures": "## Disk failures",
        "Tombstones": "$ kvctl ",
        "exit code 3": "code 3**: Unavailable: the request failed",
        "3": "code 3**: Unavailable: the request failed",
        "vector clock": "**vector clock** (also: version vector",
    }.items():
        assert expected in kvctl("help", *query.split()).text, query
    assert "did you mean `kvctl help exit-codes`?" in kvctl("help", "exit-coeds").stderr
    assert kvctl("help", "99").code == kvctl("help", "moon").code == 2
    assert "kvctl help keys" in kvctl("help", "context", "-o", "json").document["text"]
    assert kvctl("help", "put", "-o", "json").document["text"] == kvctl("put", "--help").text


def test_aliases_from_other_tools_work(kvctl: Command, store: FakeClient) -> None:
    for alias in ("rm", "delete"):
        store.put("k", "v")
        assert kvctl(alias, "k").code == 0
        assert not store.get("k").found
    assert kvctl("list").code == 0
    assert kvctl("health").code == 5  # No cluster exists.
    assert all(words[0] in COMMANDS for words in ALIASES.values())
    assert not ALIASES.keys() & COMMANDS.keys()


def test_node_remove_is_node_rm(kvctl: Command) -> None:
    alias = kvctl("node", "remove", "--help")
    assert (alias.code, alias.text) == (0, kvctl("node", "rm", "--help").text)


def test_global_options_work_in_any_position_and_the_last_wins(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects["k"] = stored_object(b"v")
    assert kvctl("-o", "json", "get", "k").document["key"] == "k"
    assert kvctl("-ojson", "get", "k", "--output=plain").stdout == b"v"
    kvctl("-c", "b", "--timeout", "1s", "get", "k", "--timeout", "2s")
    assert (store.connected["cluster"], store.connected["timeout_s"]) == ("b", 2.0)
    assert kvctl("config", "-o", "json", "explain", "r=1").document["r"] == 1


@pytest.mark.parametrize(
    ("typed", "wanted", "misleading"),
    [
        ("flushdb", "reset --purge", "flush"),
        ("flushall", "reset --purge", "flush"),
        ("mset", "put", "set"),
        ("hset", "put", "set"),
        ("hdel", "put", "help"),
        ("lpush", "not supported", "flush"),
        ("sscan", "get", "scan"),
        ("unlink", "del", "link"),
        ("compaction", "compact", "completion"),
        ("reload", "restart", "load"),
    ],
)
def test_a_similar_name_with_another_meaning_is_not_suggested(
    typed: str, wanted: str, misleading: str
) -> None:
    hint = hint_for_command(typed)
    assert wanted in hint and f"`{misleading}`" not in hint


def test_help_lists_the_pages(kvctl: Command) -> None:
    topics = [item["topic"] for item in kvctl("help", "-o", "json").document["topics"]]
    assert [line.split("\t")[0] for line in kvctl("help").text.splitlines()] == topics
    assert "architecture" in topics


def test_help_begins_with_the_first_guides_and_fits_a_screen(kvctl: Command) -> None:
    assert kvctl("help").text.startswith("install\t")
    screen = kvctl("help", "-o", "table").text
    assert screen.index("install") < screen.index("simulate") < screen.index("architecture")
    assert len(screen.splitlines()) <= 21  # The hint and the prompt take three more rows.


def test_the_version_command_reports_the_release_and_its_formats(kvctl: Command) -> None:
    expected = {"version": VERSION, "data_format": FORMAT_VERSION, "protocol": PROTOCOL_VERSION}
    assert kvctl("version", "-o", "json").document == expected


@pytest.mark.ci
@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("restart --all --rolling --no-wait", "--no-wait"),
        ("node add", "--dc"),
        ("node rm n1 --force", "--lost"),
        ("config set linearizable=lock", "linearizable"),
        ("wait seen n1=gone", "gone"),
        ("load --header --no-header", "--no-header"),
        ("load --delimiter \\ --quoting backslash", "--quoting"),
        ("recover --export -", "--export"),
        ("help put --write man", "--write"),
        ("check -c shop -r 1", "-r"),
    ],
)
def test_invalid_options_are_named_in_a_usage_error_that_changes_nothing(
    kvctl: Command, line: str, named: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    shop = make_cluster(quorum=QuorumConfig(5, 3, 3), dc="aaabb")
    config = shop.load()
    outcome = kvctl(*line.split(), "-o", "json", stdin=b"")
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert named in outcome.error["message"] + outcome.error["hint"]
    assert (shop.load(), [path.name for path in tmp_path.iterdir()]) == (config, ["home"])


@pytest.mark.parametrize("line", ["up -c three.toml -n many", "up -c no/slashes"])
def test_config_is_suggested_only_if_the_error_is_about_a_file_name(
    kvctl: Command, line: str
) -> None:
    outcome = kvctl(*line.split())
    assert outcome.code == 2 and "--config" not in outcome.stderr
