"""Tests for reading shell-quoted commands, with real shells and jq as the reference."""

import io
import json
import os
import random
import shlex
import shutil
import subprocess
from collections.abc import Callable
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.text import shell_script
from kvctl.text.shell_script import ScriptReader, read_command_line, split_command_line
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join, shell_quote

FRAGMENTS = [*" \t\r\n'\"\\$#;|-~é\ufeff\u2028\x85\x1b", "\r\n", "$'", "\ndel k\n", "a", "7"]
JSON_TEXTS = ['{"a":"b","n":1}', """["O'Brien",\n"D'Arcy"]""", "{'a':'b'}"]


def read(script: bytes) -> list[list[bytes]]:
    commands = list(ScriptReader(io.BytesIO(script), ["put", "del"]))
    assert not any(command.mistake for command in commands)
    assert not any(set(";|") & set("".join(command.unquoted)) for command in commands)
    return [list(map(os.fsencode, command.words)) for command in commands]


def awkward_texts() -> list[str]:
    generator = random.Random(0)
    mixed = ["".join(generator.choices(FRAGMENTS, k=number % 7)) for number in range(1500)]
    return [*map(chr, range(1, 256)), *mixed, *JSON_TEXTS]


@pytest.mark.parametrize("locale", ["C", "C.UTF-8"])
@pytest.mark.parametrize("shell", ["bash", "zsh"])
def test_printf_output_round_trips(shell: str, locale: str) -> None:
    if not shutil.which(shell):
        pytest.skip(f"{shell} is not installed")
    values = [*map(str.encode, awkward_texts()), *(bytes([byte]) for byte in range(128, 256))]
    script = subprocess.check_output(
        [shell, "-c", r'printf "put %q\n" "$@"', shell, *values],
        env={**os.environ, "LC_ALL": locale},
    )
    assert read(script) == [[b"put", value] for value in values]


@pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed")
def test_jq_output_round_trips() -> None:
    texts = awkward_texts()
    script = subprocess.check_output(
        ["jq", "-r", r'.[] | @sh "put \(.)"'], input=json.dumps(texts).encode()
    )
    assert read(script) == [[b"put", text.encode()] for text in texts]


@pytest.mark.parametrize("quote", [shlex.quote, shell_quote])
def test_python_quoting_round_trips(quote: Callable[[str], str]) -> None:
    for text in awkward_texts():
        assert split_command_line(f"put {quote(text)}") == ["put", text]


@given(st.lists(st.text(st.characters(codec="utf-8")) | st.text("a{[:,\\'\"$#\n "), min_size=1))
def test_split_reverses_shell_join(words: list[str]) -> None:
    assert split_command_line(shell_join(*words)) == words


@given(st.text("a{[:\\'\"$#\r\n ", max_size=12))
def test_any_line_is_split_or_rejected(line: str) -> None:
    with suppress(InvalidRequestError):
        command = read_command_line(line)
        assert len(command.words) == len(command.unquoted)


@pytest.mark.parametrize(
    "line",
    [
        rb"""a#b ''# \# "" # it's a comment""",
        rb'''"\$ \` \" \\ \n '" $"a" a$ \$'a\n' "$'a'"''',
        rb"$'\a\b\e\E\f\n\r\t\v' $'\'\"\?\\' $'\q\x\8' $'\x411\1011\cA'",
        b"a\\\nb \\\n c \"d\\\ne\" 'f\\\ng'",
        b"""{1}:"a b" [INFO]:'a b' a' 'b "{\\"a\\":"1} '{"a":'1} "[a] "b -w'2' """,
    ],
)
def test_quoting_agrees_with_bash(line: bytes) -> None:
    printed = subprocess.check_output(["bash", "-c", rb"printf '%s\0' " + line])
    assert read(line) == [printed.split(b"\0")[:-1]]


def test_unicode_escapes_are_utf_8() -> None:
    assert read(rb"$'\u00e9\U0001F600' $'\UFFFFFFFF'") == [["é😀".encode(), rb"\UFFFFFFFF"]]


def test_nothing_is_expanded() -> None:
    assert read(b'$HOME "$(id)" `id` * ~') == [[b"$HOME", b"$(id)", b"`id`", b"*", b"~"]]


def test_commands_are_numbered_by_their_first_line() -> None:
    reader = ScriptReader(io.BytesIO(b"\xef\xbb\xbf# a\r\n\r\nb '\r\n' \\\r\n c\r\n  # d \\\ne"))
    numbered = [(reader.line_number, command.words) for command in reader]
    assert numbered == [(3, ["b", "\r\n", "c"]), (7, ["e"])]


@pytest.mark.parametrize("script", [b"'a\nb\n", b'"a\\"\n', b"$'a\\'", b'"a\\', b"a\\", b"a \\\n"])
def test_a_command_without_an_end_is_rejected(script: bytes) -> None:
    with pytest.raises(InvalidRequestError):
        read(script)


def test_the_size_limit_applies_to_each_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shell_script, "COMMAND_BYTES_MAX", 10)
    assert len(read(b"123456789\n" * 3)) == 3
    stream = io.BytesIO(b"'" + b"a\n" * 100_000)
    with pytest.raises(InvalidRequestError, match="too long"):
        list(ScriptReader(stream))
    assert stream.tell() < 100_000
