"""Tests that displayed data cannot control the terminal and that commands are quoted."""

import json
import os
import shutil
import subprocess

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.text.escaping import escape_unprintable, escape_unprintable_json
from kvctl_node.shell_quoting import shell_join, shell_quote

BASH = shutil.which("bash")


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("cart[red]", "cart[red]"),
        ("größe 中文 🛒", "größe 中文 🛒"),
        ("\x1b[2J", r"\x1b[2J"),
        ("a\nb\tc\r", r"a\nb\tc\r"),
        ("\u202eabc", r"\u202eabc"),
        ("\x9b31m", r"\xc2\x9b31m"),
        ("\udc9b31m", r"\x9b31m"),
        ("\u2028", r"\u2028"),
        ("\U000e0041", r"\U000e0041"),
        ("\udcff", r"\xff"),
        ("a\\b", "a\\b"),
    ],
)
def test_unprintable_characters_are_escaped(text: str, shown: str) -> None:
    assert escape_unprintable(text) == shown


@given(st.text())
def test_escaped_text_is_printable_and_on_one_line(text: str) -> None:
    assert escape_unprintable(text).isprintable()


@pytest.mark.skipif(BASH is None, reason="no bash here to read the words")
@given(st.lists(st.text(st.characters(exclude_characters="\0")), max_size=3))
def test_bash_parses_joined_arguments_unchanged(words: list[str]) -> None:
    words = [
        word.encode("utf-8", "surrogatepass").decode("utf-8", "surrogateescape") for word in words
    ]
    assert BASH is not None
    line = shell_join(BASH, "-c", 'printf "%s\\0" "$@"', "bash", *words)
    assert line.isprintable()
    result = subprocess.run([BASH, "-c", line], capture_output=True, check=True)
    assert result.stdout.split(b"\0")[: len(words)] == ([os.fsencode(word) for word in words] or [])


@pytest.mark.parametrize(
    ("word", "shown"),
    [("user:1", "user:1"), ("it's", "'it'\"'\"'s'"), ("$(id)", "'$(id)'"), ("a\n1", r"$'a\n1'")],
)
def test_argument_is_quoted_only_when_necessary(word: str, shown: str) -> None:
    assert shell_quote(word) == shown


@given(st.text(st.characters(exclude_categories=["Cs"])))
def test_escaped_json_decodes_to_the_same_document(text: str) -> None:
    document = msgspec.json.encode({"key": text}).decode()
    escaped = escape_unprintable_json(document)
    assert escaped.isprintable()
    assert json.loads(escaped) == {"key": text}


def test_keep_exempts_characters_from_escaping() -> None:
    assert escape_unprintable("a\tb\nc\x1b", keep="\n\t") == "a\tb\nc\\x1b"
