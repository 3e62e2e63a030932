"""Tests for reading shell-quoted commands, with real shells and jq as the reference."""

from __future__ import annotations

import io
import json
import os
import random
import shlex
import shutil
import subprocess

import pytest

from kvctl.text import shell_script
from kvctl.text.shell_script import ScriptReader
from kvctl_node.errors import InvalidRequestError

FRAGMENTS = [*" \t\r\n'\"\\$#;|-~é\ufeff\u2028\x85\x1b", "\r\n", "$'", "\ndel k\n", "a", "7"]
JSON_TEXTS = ['{"a":"b","n":1}', """["O'Brien",\n"D'Arcy"]""", "{'a':'b'}"]


def read(script: bytes) -> list[list[bytes]]:
    commands = list(ScriptReader(io.BytesIO(script)))
    assert not any(command.operator for command in commands)
    return [list(map(os.fsencode, command.words)) for command in commands]


def has_mistakes(script: bytes) -> bool:
    return any(command.mistakes for command in ScriptReader(io.BytesIO(script)))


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
    assert not has_mistakes(script)


@pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed")
def test_jq_output_round_trips() -> None:
    texts = awkward_texts()
    script = subprocess.check_output(
        ["jq", "-r", r'.[] | @sh "put \(.)"'], input=json.dumps(texts).encode()
    )
    assert read(script) == [[b"put", text.encode()] for text in texts]
    assert not has_mistakes(script)


def test_shlex_output_has_no_mistakes() -> None:
    script = "\n".join(shlex.join(["put", text]) for text in awkward_texts())
    assert not has_mistakes(script.encode())


@pytest.mark.parametrize(
    "line",
    [
        rb"""a#b ''# \# "" # it's a comment""",
        rb'''"\$ \` \" \\ \n '" $"a" a$ \$'a\n' "$'a'"''',
        rb"$'\a\b\e\E\f\n\r\t\v' $'\'\"\?\\' $'\q\x\8' $'\x411\1011\cA'",
        b"a\\\nb \\\n c \"d\\\ne\" 'f\\\ng' a\rb",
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
    stream = io.BytesIO(b"'" + b"a\n" * 100)
    with pytest.raises(InvalidRequestError, match="too long"):
        list(ScriptReader(stream))
    assert stream.tell() == 11
