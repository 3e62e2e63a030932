"""Tests for tables that other tools print: unquoted, backslash-escaped or drawn with rules."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.terminal.output import escape_line
from kvctl.transfer.formats.format_detection import read_entries
from kvctl.transfer.formats.reader_types import InputReport, LoadedRecord, ReadOptions
from tests.cli.cli_run import Command
from tests.cli.commands.test_cli_csv import stored_values
from tests.cli.fake_client import FakeClient

HEADER = "key\tvalue\n"


@pytest.mark.parametrize(
    ("rows", "default", "quoting", "other"),
    [
        ('a\t"x\nb\ty"\n', {"a": "x\nb\ty"}, "none", {"a": '"x', "b": 'y"'}),
        ('a\t"x"\n', {"a": "x"}, "none", {"a": '"x"'}),
        ("a\tC:\\\\tmp\n", {"a": "C:\\\\tmp"}, "backslash", {"a": "C:\\tmp"}),
        ("a\\tb\t1\\n2\n", {"a\\tb": "1\\n2"}, "backslash", {"a\tb": "1\n2"}),
    ],
)
def test_a_second_reading_is_named_in_a_warning(
    rows: str, default: dict, quoting: str, other: dict, kvctl: Command, store: FakeClient
) -> None:
    content = (HEADER + rows).encode()
    outcome = kvctl("load", "-q", stdin=content)
    assert (outcome.code, stored_values(store)) == (0, default)
    assert "warning: " in outcome.stderr and f"`--quoting {quoting}`" in outcome.stderr
    for choice, expected in (("csv", default), (quoting, other)):
        store.objects.clear()
        outcome = kvctl("load", "-q", "--quoting", choice, stdin=content)
        assert (outcome.code, outcome.stderr, stored_values(store)) == (0, "", expected)


@pytest.mark.parametrize(
    "content",
    [
        HEADER + 'a\t"x"\nb\t"say ""hi"""\n',
        HEADER + 'a\t"1\n2"\n',
        HEADER + 'a\t5" nail\n',
        HEADER + "a\tC:\\tmp\nb\tC:\\Users\n",
        '"key"\t"value"\n1\t"x"\n',
        'key,value\na,"x\nb,y"\nc,C:\\\\tmp\n',
        "key|value\na|1\n(1 row)\n",
    ],
)
def test_a_table_with_one_reading_has_no_warning(
    content: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-q", stdin=content.encode())
    assert (outcome.code, outcome.stderr) == (0, "")


def test_an_unclosed_quote_names_the_option(kvctl: Command, store: FakeClient) -> None:
    outcome = kvctl("load", stdin=f'{HEADER}a\t"draft\nb\t2\n'.encode())
    assert (outcome.code, stored_values(store)) == (1, {})
    assert "`--quoting none`" in outcome.stderr


def test_an_unclosed_quote_in_a_database_export_names_its_quoting(
    kvctl: Command, store: FakeClient
) -> None:
    content = b'a\t"draft\nb\tC:\\\\tmp\n'
    assert "`--quoting backslash`" in kvctl("load", "--no-header", stdin=content).stderr
    kvctl("load", "--no-header", "--quoting", "backslash", stdin=content)
    assert stored_values(store) == {"a": '"draft', "b": "C:\\tmp"}


def test_database_escapes_are_decoded(kvctl: Command, store: FakeClient) -> None:
    content = b"a\t\\101\\x42\\b\nb\t1\\\n2\\\t3\nc\t\\N\nd\t\\\\N\ne\t\\N,\n\\.\n"
    outcome = kvctl("load", "--no-header", "--quoting", "backslash", stdin=content)
    assert stored_values(store) == {"a": "AB\b", "b": "1\n2\t3", "d": "\\N", "e": "N,"}
    assert outcome.code == 1 and "line 4: the value is null" in outcome.stderr
    kvctl("load", "--key", "id", "--quoting", "backslash", stdin=b"id\tn\nz\t\\N\n")
    assert stored_values(store)["z"] == '{"id":"z","n":null}'


_TRICKY = st.text('\\Nntx.,;|"\t\r\n {é\x85', max_size=5).map(str.encode) | st.binary(max_size=5)


@given(st.lists(st.tuples(_TRICKY.map(lambda key: b"k" + key), _TRICKY), min_size=1, max_size=3))
def test_the_output_of_scan_round_trips(pairs: list[tuple[bytes, bytes]]) -> None:
    text = "".join(f"{escape_line(key)}\t{escape_line(value)}\n" for key, value in pairs)
    options = ReadOptions(header=False, quoting="backslash")
    records = [
        entry.record for entry in read_entries(iter([text.encode()]), options, InputReport())
    ]
    assert records == [
        LoadedRecord(key.decode(errors="surrogateescape"), (value,)) for key, value in pairs
    ]


DRAWN = {
    "sqlite3 column": 'key  value\n---  ------\n日本   "x  y\nb    1|2   \nc          \n',
    "psql": ' key  | value \n------+-------\n 日本 | "x  y\n b    | 1|2\n c    | \n(3 rows)\n\n',
    "psql without a border": 'key  value\n---- -----\n日本 "x  y\nb    1|2\nc    \n(3 rows)\n',
    "markdown": 'Values, 2024\n\n|key|value|\n|:-|--:|\n|日本|"x  y|\n|b|1\\|2|\n|c||\n',
    "after prose": '# A, B\n# C, D\nkey | value\n--- | ---\n日本 | "x  y\nb | 1\\|2\nc |\n',
    "mysql": (
        "+------+-------+\n| key  | value |\n+------+-------+\n"
        '| 日本 | "x  y |\n| b    | 1|2   |\n| c    |       |\n'
        "+------+-------+\n3 rows in set (0.00 sec)\n"
    ),
    "sqlite3 box": (
        "┌─────┬───────┐\n│ key │ value │\n├─────┼───────┤\n"
        '│ 日本  │ "x  y │\n│ b   │ 1|2   │\n│ c   │       │\n└─────┴───────┘\n'
    ),
}


@pytest.mark.parametrize("newline", ["\n", "\r\n"], ids=["LF", "CRLF"])
@pytest.mark.parametrize("content", DRAWN.values(), ids=DRAWN)
def test_rules_and_padding_are_not_data(
    content: str, newline: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-o", "json", stdin=content.replace("\n", newline).encode())
    assert (outcome.code, stored_values(store)) == (0, {"日本": '"x  y', "b": "1|2", "c": ""})
    assert outcome.document["format"] == "table"


@pytest.mark.parametrize(
    ("content", "code", "expected"),
    [
        (" key | value \n-----+-------\n a   | 1    +\n     | 2\n", 0, {"a": "1\n2"}),
        (" key | value \n-----+-------\n a   | 12C++\n b   | +\n", 0, {"a": "12C++", "b": "+"}),
        ("| key | value |\n| a   | 1     |\n", 0, {"a": "1"}),
        ("| key | value |\n|---|---|\n| - | - |\n", 0, {"-": "-"}),
        ("|key|value|\n|-|-|\n|a|1|\n", 0, {"a": "1"}),
        ("key|value\n=|---\n", 0, {"=": "---"}),
        ("```\n| key | value |\n|--|--|\n|\xa0a\xa0|\xa01\xa0|\n```\n", 0, {"a": "1"}),
        ("key|value\n-|-\n", 0, {"-": "-"}),
        ("== == ==\nTitle\n=====\nkey,value\n---,---\n", 0, {"---": "---"}),
        ("| key | value |\n|---|---|\n| a | 1 |\n| | 2 |\n| b | 3 |\n", 1, {"b": "3"}),
        (f"| key | value |\n|---|---|\n| {'k' * 60} | 1 |\n| k | |\n", 1, {}),
        ("key  value\n---  -----\nlonger  1\nb    2\n", 1, {"b": "2"}),
        ("|key|value|\n|---|---|\n|a|1|\n\n|id|n|\n|--|--|\n|b|2|\n", 1, {"a": "1"}),
        ("-[ RECORD 1 ]\nkey   | a\nvalue | 1\n", 2, {}),
        ("┌─────┬─────┐\n│ key │ n   │\n│ int │ int │\n├─────┼─────┤\n│ 1   │ 2   │\n", 2, {}),
    ],
)
def test_an_irregular_drawing_is_read_correctly_or_rejected(
    content: str, code: int, expected: dict[str, str], kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (code, expected), outcome.stderr


@pytest.mark.parametrize(
    ("content", "header"), [(b"key,value\na,1\n", None), (b"a\t1234\n", False)]
)
def test_the_first_record_does_not_wait_for_more_input(content: bytes, header: bool | None) -> None:
    def pipe() -> Iterator[bytes]:
        yield content
        pytest.fail("read past the first record")

    entry = next(read_entries(pipe(), ReadOptions(header=header), InputReport()))
    assert entry.record.key == "a"
