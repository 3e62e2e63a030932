"""Tests for the fast paths of listings: batched writes, and text that needs no escaping."""

import sys

import pytest

from kvctl.terminal.output import Output, OutputFormat, escape_line


def test_batch_is_written_before_a_warning_and_at_its_end(
    capsys: pytest.CaptureFixture[str],
) -> None:
    out = Output(OutputFormat.PLAIN)
    with out.batched():
        out.line("a")
        assert capsys.readouterr() == ("", "")
        out.warn("about a")
        assert capsys.readouterr() == ("a\n", "warning: about a\n")
        out.line("b")
    assert capsys.readouterr().out == "b\n"
    out.line("c")
    assert capsys.readouterr().out == "c\n"


def test_a_character_is_escaped_alike_in_printable_and_other_text() -> None:
    for code in (*range(0x300), *range(0xDC80, 0xDD00), sys.maxunicode):
        data = chr(code).encode("utf-8", "surrogateescape")
        assert escape_line(data) + "\\n" == escape_line(data + b"\n")
