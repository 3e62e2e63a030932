"""Tests that stored data is escaped on a terminal and passed through unchanged to a pipe."""

import io
import json
import os
import termios

import pytest

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.faults.injection import Network
from kvctl.engine.faults import Healed
from kvctl.manual.catalog import topic_text, topics
from kvctl.paths import ClusterDirectory
from kvctl.terminal.display import terminal_width
from kvctl.terminal.output import VALUE_PREVIEW_CHARS, Output, OutputFormat, Table
from kvctl.text.escaping import escape_unprintable
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.link_fault import LinkFault
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.hostile_keys import (
    CLOSING_MARKUP,
    ESCAPES,
    HOSTILE_KEYS,
    UNPRINTABLE,
    assert_harmless,
)

LARGE = 1_000_000


def test_quiet_suppresses_results_only_on_a_terminal(
    kvctl: Command, shop: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`--quiet` must not suppress piped results, because scripts rely on them."""
    healed = Healed((LinkFault(id="f1", kind="link", links=(("n1", "n2"),), drop=True),), ())
    monkeypatch.setattr(BuiltinEngine, "kill", lambda *_, **__: ("n1",))
    monkeypatch.setattr(Network, "heal", lambda *_: healed)
    for command, line in {("kill", "n1"): "n1", ("heal",): "f1\tlink\t0\tn1>n2\tcut"}.items():
        assert line.split()[0] in kvctl(*command, terminal=True).text
        assert kvctl(*command, "-q", terminal=True)[1:] == (b"", "")
        assert kvctl(*command, "-q").text == f"{line}\n"


@pytest.mark.parametrize(
    "before",
    [
        *("get", "get -o table", "get -o json", "get --explain", "get --debug", "get other"),
        *("scan", "scan -o jsonl", "scan --keys-only", "conflicts", "conflicts -o json", "dump"),
        *("resolve", "resolve --value x", "resolve --pick n9:9", "del", "put --blind"),
    ],
)
@pytest.mark.parametrize("key", [UNPRINTABLE, CLOSING_MARKUP], ids=["unprintable", "markup"])
def test_keys_and_values_cannot_inject_terminal_escapes(
    key: str, before: str, kvctl: Command, store: FakeClient
) -> None:
    value = key.encode() + b"\xff"
    written = [value.decode("utf-8", "surrogateescape")] * before.startswith("put")
    for versions in (1, 2):
        store.objects = {key: stored_object(*[value] * versions), "other": stored_object(value)}
        assert_harmless(kvctl(*before.split(), "--no-color", "--", key, *written, terminal=True))


@pytest.mark.parametrize("key", HOSTILE_KEYS, ids=ascii)
def test_error_messages_cannot_inject_terminal_escapes(
    key: str, kvctl: Command, store: FakeClient
) -> None:
    assert f"error: key '{escape_unprintable(key)}' not found" in kvctl("get", "--", key).stderr
    store.failures[key] = UnavailableError(f"{key} is away.", hint=f"ask {key}.")
    for options in ((), ("-o", "json"), ("--debug",)):
        outcome = kvctl("put", *options, "--", key, "v", terminal=True)
        assert outcome.code == 3
        assert_harmless(outcome)
    assert_harmless(kvctl("load", stdin=json.dumps({"key": key, "value": ""}).encode()))
    assert_harmless(kvctl("load", "-o", "json", stdin=json.dumps({"key": key}).encode()))
    for arguments in (("get", "k", "-c", key), ("get", "k", "--timeout", key), (f"x{key}",)):
        assert_harmless(kvctl(*arguments))


def test_table_titles_columns_and_cells_are_not_parsed_as_markup(
    capsys: pytest.CaptureFixture[str],
) -> None:
    Output(OutputFormat.TABLE).result({}, Table(("[b]", ">[/]"), [("[i]x", "y\n")], "a [/] b"))
    title, header, row = capsys.readouterr().out.splitlines()
    assert title.strip() == "a [/] b"
    assert header.split() == ["[b]", "[/]"]
    assert row.split() == ["[i]x", "y\\n"]


def test_logs_and_events_cannot_inject_terminal_escapes(
    kvctl: Command, shop: ClusterDirectory
) -> None:
    directory = shop.node("n1")
    directory.mkdir(parents=True)
    envelope = {"at": 1, "node": ESCAPES, "generation": 1, "seq": 1, "clock": {}}
    event = {**envelope, "kind": "x\u202e", "\x1b[2J": [ESCAPES]}
    (directory / "events.jsonl").write_text(json.dumps(event, ensure_ascii=False) + "\n")
    (directory / "node.log").write_text(f"2026-01-01T00:00:01.000Z \u202e{ESCAPES}\n")
    for name in ("events", "logs"):
        for options in ((), ("-o", "json"), ("-o", "table")):
            outcome = kvctl(name, *options, terminal=True)
            assert outcome.text
            assert_harmless(outcome)
    assert kvctl("events", "-o", "json").lines == [event]


def test_pipe_gets_raw_bytes_and_terminal_gets_equivalent_json(
    kvctl: Command, store: FakeClient
) -> None:
    value = ESCAPES.encode() + b"\xff\xfe\r\n"
    store.objects = {ESCAPES: stored_object(value)}
    assert kvctl("get", ESCAPES).stdout == value
    store.objects = {key: stored_object(key.encode()) for key in HOSTILE_KEYS}
    piped = kvctl("dump")
    assert "\u202e".encode() in piped.stdout
    assert kvctl("dump", terminal=True).lines == piped.lines


def test_value_on_a_terminal_keeps_its_lines_and_ends_with_a_newline(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects = {
        "k": stored_object(b"one\n\ttwo \x1b[2J \xff"),
        "whole": stored_object(b"whole\n"),
    }
    assert kvctl("get", "k", terminal=True).text == "one\n\ttwo \\x1b[2J \\xff\n"
    assert kvctl("get", "whole", terminal=True).text == "whole\n"


@pytest.mark.sample(every=5, ci="all")
@pytest.mark.parametrize("line", ["conflicts", "scan", "get one k", "get k", "resolve k"])
def test_lists_on_a_terminal_truncate_large_values_with_a_hint(
    line: str, kvctl: Command, store: FakeClient
) -> None:
    store.objects = {"k": stored_object(b"a" * LARGE, "\u00fc".encode() * LARGE)}
    store.objects["one"] = stored_object(b"c" * LARGE)
    outcome = kvctl(*line.split(), terminal=True)
    assert len(outcome.text) < 4000
    assert "truncated; use -o jsonl or a pipe to get the full output\n" in outcome.stderr
    assert len(kvctl(*line.split(), "-o", "json", terminal=True).text) > LARGE


def test_piped_conflicts_are_not_truncated(kvctl: Command, store: FakeClient) -> None:
    store.objects = {"k": stored_object(b"a" * LARGE, b"b")}
    assert kvctl("conflicts") == (0, b"k\tn1:1=" + b"a" * LARGE + b"\tn1:2=b\n", "")


@pytest.mark.parametrize("letter", ["a", "\u00fc", "\u4e2d", "\U0001f6d2"])
def test_truncation_does_not_split_characters(
    letter: str, kvctl: Command, store: FakeClient
) -> None:
    for extra, end in ((1, "...("), (0, "kn1:2")):
        store.objects = {"k": stored_object(letter.encode() * (VALUE_PREVIEW_CHARS + extra), b"b")}
        cells = "".join(kvctl("conflicts", terminal=True).text.split())  # Long cells wrap.
        assert f"n1:1{letter * VALUE_PREVIEW_CHARS}{end}" in cells


@pytest.mark.parametrize("is_terminal", [True, False])
def test_resolve_truncates_replaced_values_only_on_a_terminal(
    is_terminal: bool, kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.objects = {"k": stored_object(b"a" * LARGE, b"b")}
    monkeypatch.setattr("tests.cli.cli_run._Stream.isatty", lambda _: is_terminal)
    stderr = kvctl("resolve", "k", "--pick", "n1:2").stderr
    assert stderr.startswith("replacing n1:1=aaaa")
    assert (len(stderr) > LARGE) is not is_terminal


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize("width", [40, 60])
def test_a_narrow_status_drops_columns_instead_of_splitting_cells(
    width: int, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    def table() -> list[list[str]]:
        lines = kvctl("status", "--no-color", terminal=True).text.splitlines()
        rows = [line.split() for line in lines]
        return rows[[row[0] for row in rows].index("NODE") :]

    wide = list(zip(*table(), strict=True))
    monkeypatch.setenv("COLUMNS", str(width))
    narrow = list(zip(*table(), strict=True))
    assert set(narrow) < set(wide)
    assert {"NODE", "STATE", "KEYS"} <= {column[0] for column in narrow}


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize("line", ["status", "help", "help exit-codes"])
@pytest.mark.parametrize(
    ("variables", "width"),
    [
        ({"TERM": "dumb", "COLUMNS": "50"}, 50),
        ({"TERM": "dumb", "COLUMNS": "120"}, 120),
        ({"COLUMNS": "0"}, 80),
        ({"COLUMNS": "wide"}, 80),
        ({"COLUMNS": "1"}, 20),
    ],
)
def test_output_is_laid_out_for_a_usable_width(
    line: str,
    variables: dict[str, str],
    width: int,
    kvctl: Command,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def output(**environment: str) -> str:
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        return kvctl(*line.split(), "--no-color", stdin=b"", terminal=True).text

    expected = output(TERM="xterm", COLUMNS=str(width))
    assert expected.strip()
    assert output(**variables) == expected


def test_the_width_is_that_of_the_terminal_unless_columns_is_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    controller, device = os.openpty()
    with os.fdopen(controller, "rb"), os.fdopen(device, "w") as stream:
        termios.tcsetwinsize(stream, (24, 133))
        for columns, expected in (("", 133), ("0", 133), ("-5", 133), ("60", 60)):
            monkeypatch.setenv("COLUMNS", columns)
            assert terminal_width(stream) == expected
    assert terminal_width(io.StringIO()) == 0


def test_the_manual_is_ascii_if_the_terminal_lacks_unicode(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    symbols = {char for name in topics() for char in topic_text(name) if not char.isascii()}
    page = f"# Title\n\n* {' '.join(symbols)}\n\n> quote\n\n---\n\n| a |\n| - |\n| b |\n"
    monkeypatch.setattr("kvctl.cli.commands.help.topic_text", lambda _: page)
    for encoding in ("UTF-8", "ANSI_X3.4-1968"):
        monkeypatch.setattr("tests.cli.cli_run._Stream.encoding", encoding)
        shown = kvctl("help", "keys", stdin=b"", terminal=True).text
        assert "quote" in shown and shown.isascii() == (encoding != "UTF-8")
