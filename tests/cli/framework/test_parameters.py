"""Tests for argument parsing, including invalid UTF-8, huge numbers and empty strings."""

import re
from collections.abc import Iterator
from inspect import Parameter as Signature
from pathlib import Path
from typing import Annotated, Any, Literal
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.parameters import MAY_BE_EMPTY, Between, Milliseconds, Parameter, Percentage, Seconds
from kvctl.cli.registration import all_commands
from kvctl.errors import HomeError, NodeStartError
from kvctl.paths.lock import hold_lock, read_holder
from kvctl.terminal.output import escape_line
from kvctl.text.durations import format_duration, parse_duration
from kvctl.text.escaping import escape_unprintable
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient

NOT_UTF_8 = "\udcff"
"""The byte 0xff as it appears in `sys.argv`."""
DIGITS = "9" * 5000


@pytest.mark.parametrize(
    ("kind", "words", "value"),
    [
        (int, ["7"], 7),
        (Path, ["a/b"], Path("a/b")),
        (bytes, [f"a{NOT_UTF_8}"], b"a\xff"),
        (Literal["a", "b"], ["a", "b"], "b"),  # The last value wins.
        (Seconds, ["200ms"], 0.2),
        (Seconds, ["5"], 5.0),
        (Seconds, ["1.5s"], 1.5),
        (Seconds, ["1h30m"], 5400.0),
        (Seconds, [" 2D "], 172_800.0),
        (Milliseconds, ["50ms"], 50),
        (Percentage, ["2.5%"], 0.025),
        (list[str], ["n1,n2", "n1"], ["n1,n2", "n1"]),
        (tuple[str, ...], ["n1,n2", "n3", "n1", " n4 "], ("n1", "n2", "n3", "n4")),
        (dict[str, float], ["n1=2,n2=1", "n3=0.5"], {"n1": 2.0, "n2": 1.0, "n3": 0.5}),
    ],
)
def test_parameter_type_determines_parsing(kind: Any, words: list[str], value: object) -> None:
    assert Parameter("x", Annotated[kind, "x"], None).parse(words) == value


@pytest.mark.parametrize(
    ("kind", "word"),
    [
        *((int, word) for word in ("1k", "0", "11", DIGITS, NOT_UTF_8)),
        *((float, word) for word in ("much", "nan", "-1")),
        *((Literal["a", "b"], word) for word in ("c", NOT_UTF_8)),
        *((Seconds, word) for word in ("s", "5x", "-5s", "0s", "5 s", "1m-3s", "inf", "999d")),
        *((Milliseconds, word) for word in ("50", "soon")),
        *((Percentage, word) for word in ("10", "0.1", "0%", "101%", "-5%", "much", "%")),
        *((tuple[str, ...], word) for word in (" ", ",", "n1,", "n1,,n2")),
        *((dict[str, int], word) for word in ("a", "a=", "=1", "a=x", "a=1,a=2")),
    ],
)
def test_invalid_value_is_rejected(kind: Any, word: str) -> None:
    with pytest.raises(InvalidRequestError, match=r"--x|empty name"):
        Parameter("x", Annotated[kind, "x", Between(1, 10)], None).parse([word])


def test_huge_count_is_clamped_to_64_bits_but_a_seed_is_not() -> None:
    huge = [str(10**30)]
    assert Parameter("limit", Annotated[int, "x", Between(1)], None).parse(huge) == 2**63 - 1
    assert Parameter("seed", Annotated[int, "x"], None).parse(huge) == 10**30


@given(st.integers(min_value=1, max_value=86_400 * 30))
def test_a_formatted_duration_parses_to_itself(seconds: int) -> None:
    assert parse_duration(format_duration(seconds), option="-") == pytest.approx(seconds)


def test_empty_string_is_rejected_unless_it_is_meaningful() -> None:
    """Empty arguments are rejected because they usually come from an unset shell variable."""
    rejected = 0
    for parameter in (parameter for command in all_commands() for parameter in command.parameters):
        if parameter.kind is bool or parameter.name in MAY_BE_EMPTY:
            parameter.parse([""])
            continue
        with pytest.raises(InvalidRequestError, match="must not be empty"):
            parameter.parse([""])
        rejected += 1
    assert rejected > 200


@pytest.mark.parametrize(
    ("line", "named"),
    [
        (("isolate", "n1", "--for", ""), "--for"),
        (("isolate", "n1", "--for="), "--for"),
        (("backup", ""), "DIR"),
        (("kill", "n1", ""), "NODE"),
        (("put", "", "v"), "KEY"),
    ],
)
def test_error_names_the_empty_argument(line: tuple[str, ...], named: str, kvctl: Command) -> None:
    outcome = kvctl(*line)
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert outcome.stderr.startswith(f"error: {named} must not be empty\nhint: check for an unset")


@pytest.fixture
def stopped(shop: object, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Provide a stopped cluster that cannot start, and an empty home directory."""

    spawn = Mock(side_effect=NodeStartError("nothing is started here."))
    monkeypatch.setattr("kvctl.cluster.processes.spawn.spawn_detached", spawn)
    monkeypatch.setattr("kvctl.cluster.lifecycle.nodes.fork_nodes", spawn)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SHELL", "/bin/bash")
    monkeypatch.chdir(tmp_path)


def argument_prefixes() -> Iterator[tuple[str, ...]]:
    """Yield the command-line prefix for every argument and option. Global options appear once."""
    for command in all_commands():
        path, parameters = command.path.split(), command.parameters
        required = [
            parameter
            for parameter in parameters
            if not parameter.flags and parameter.default is Signature.empty
        ]
        for count in range(len(required) + 1):
            yield (*path, *["n1"] * count)
        for parameter in parameters:
            is_new = parameter.name not in GlobalOptions.__struct_fields__ or path == ["status"]
            if parameter.flags and parameter.kind is not bool and is_new:
                yield (*path, *["n1"] * len(required), parameter.flags[-1])


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.usefixtures("stopped")
def test_no_argument_causes_an_internal_error(kvctl: Command) -> None:
    for prefix in argument_prefixes():
        outcome = kvctl(
            *prefix, f"{NOT_UTF_8}\x1b[2J\n", "--timeout", "50ms", "-o", "json", stdin=b""
        )
        assert "internal error" not in outcome.stderr, prefix
        assert outcome.text == "" or outcome.lines, prefix


@pytest.mark.parametrize(
    "line",
    [
        *(("kill", NOT_UTF_8), ("start", NOT_UTF_8), ("heal", NOT_UTF_8), ("logs", NOT_UTF_8)),
        *(
            ("where", NOT_UTF_8),
            ("where", "k" * 2000),
            ("put", NOT_UTF_8, "v"),
            ("load", NOT_UTF_8),
        ),
        *(("partition", NOT_UTF_8, "n1"), ("link", NOT_UTF_8, "--drop")),
        *(("up", "--zone", f"n1={NOT_UTF_8}"), ("-c", NOT_UTF_8, "status")),
        *(("config", "set", f"r={NOT_UTF_8}"), ("config", "set", f"r={DIGITS}")),
        ("config", "check", NOT_UTF_8),
    ],
    ids=lambda line: ascii(" ".join(line))[:40],
)
@pytest.mark.usefixtures("stopped")
def test_malformed_argument_is_rejected_with_one_error(
    line: tuple[str, ...], kvctl: Command
) -> None:
    outcome = kvctl(*line)
    assert (outcome.code, outcome.stdout, outcome.stderr.count("error: ")) == (2, b"", 1)
    assert kvctl(*line, "-o", "json").error["code"] == 2


def test_values_are_bytes(kvctl: Command, store: FakeClient) -> None:
    assert kvctl("put", "k", f"a{NOT_UTF_8}").code == 0
    assert store.get("k").value == b"a\xff"
    assert kvctl("put", "k", "", "--blind").code == 0
    assert kvctl("resolve", "k", "--value", f"c{NOT_UTF_8}").code == 0
    assert store.get("k").value == b"c\xff"


def test_lock_records_a_command_line_with_arbitrary_bytes(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("sys.argv", ["/usr/bin/kvctl", "kill", "it's", f"{NOT_UTF_8}\x1b"])
    with hold_lock(tmp_path / "lock", wait_s=1.0):
        holder = read_holder(tmp_path / "lock")
    assert holder is not None
    assert holder.command == "kvctl kill 'it'\"'\"'s' $'\\377\\033'"


def test_non_utf8_home_is_rejected_before_anything_is_created(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    home = tmp_path / f"home{NOT_UTF_8}"
    monkeypatch.setenv("KVCTL_HOME", str(home))
    for command in ("up", "ls", "status"):
        outcome = kvctl(command)
        assert "KVCTL_HOME is not valid UTF-8" in outcome.stderr
        assert outcome.code == HomeError.exit_code
    assert not home.exists()


# ------------------------------------------------------------ Escaping values


@given(st.binary())
def test_escaped_line_is_reversible_and_has_no_control_characters(value: bytes) -> None:
    letters = {b"t": b"\t", b"n": b"\n", b"r": b"\r", b"\\": b"\\"}

    def unescape(match: re.Match[bytes]) -> bytes:
        mark = match[1]
        return bytes.fromhex(mark[1:].decode()) if mark.startswith(b"x") else letters[mark]

    escaped = escape_line(value)
    assert not any(ord(c) < 0x20 or 0x7F <= ord(c) < 0xA0 for c in escaped)
    assert re.sub(rb"\\(x[0-9a-f]{2}|[tnr\\])", unescape, escaped.encode("utf-8")) == value


def test_escape_line_keeps_plain_text_and_escapes_controls_like_messages() -> None:
    assert escape_line("grüße, 世界 🙂".encode()) == "grüße, 世界 🙂"
    controls = [chr(code) for code in (*range(0x20), *range(0x7F, 0xA0))]
    assert [escape_line(char.encode()) for char in controls] == [
        escape_unprintable(char) for char in controls
    ]
