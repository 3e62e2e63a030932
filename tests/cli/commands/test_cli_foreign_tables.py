"""Tests for tables that other tools print: unquoted, backslash-escaped or drawn with rules."""

from collections.abc import Iterator

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from kvctl.terminal.output import escape_line
from kvctl.transfer.formats.format_detection import read_entries
from kvctl.transfer.formats.reader_types import InputReport, LoadedRecord, ReadOptions
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command
from tests.cli.commands.test_cli_csv import stored_values
from tests.cli.fake_client import FakeClient

HEADER = "key\tvalue\n"


@pytest.mark.parametrize(
    ("content", "as_csv", "quoting", "other"),
    [
        (HEADER + 'a\t"x\nb\ty"\n', {"a": "x\nb\ty"}, "none", {"a": '"x', "b": 'y"'}),
        ('key|value\na|"x\nb|y"\n', {"a": "x\nb|y"}, "none", {"a": '"x', "b": 'y"'}),
        (HEADER + "a\tC:\\\\tmp\n", {"a": "C:\\\\tmp"}, "backslash", {"a": "C:\\tmp"}),
        (HEADER + "a\\tb\t1\\n2\n", {"a\\tb": "1\\n2"}, "backslash", {"a\tb": "1\n2"}),
        ('k1\t"x"\nk2\t"y"\n', {"k1": "x", "k2": "y"}, "none", {"k1": '"x"', "k2": '"y"'}),
    ],
)
def test_a_row_with_a_second_reading_is_rejected_until_an_option_chooses(
    content: str, as_csv: dict, quoting: str, other: dict, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", stdin=content.encode())
    assert outcome.code in (1, 2) and stored_values(store) == {}
    assert f"`--quoting {quoting}`" in outcome.stderr and "`--quoting csv`" in outcome.stderr
    for choice, expected in (("csv", as_csv), (quoting, other)):
        store.objects.clear()
        outcome = kvctl("load", "-q", "--quoting", choice, stdin=content.encode())
        assert (outcome.code, outcome.stderr, stored_values(store)) == (0, "", expected)


@pytest.mark.parametrize(
    ("content", "value"),
    [
        (HEADER + 'a1\t"x, y"\n', "x, y"),
        (HEADER + 'a1\t"1\n2"\n', "1\n2"),
        (HEADER + 'a1\t"if x:\n\ty"\n', "if x:\n\ty"),
        (HEADER + 'a1\t"x\nb\ty"\nc\t"say ""hi"""\n', "x\nb\ty"),
        (HEADER + 'a1\t5" nail\n', '5" nail'),
        (HEADER + "a1\tC:\\new\n", "C:\\new"),
        (HEADER + "a1\t\\\\nas\\tmp\n", "\\\\nas\\tmp"),
        (HEADER + "a1\tCORP\\bob\n", "CORP\\bob"),
        (HEADER + "a1\tCORP\\tom\nb\tCORP\\al\n", "CORP\\tom"),
        (HEADER + 'a1\t1\\n2\nb\t"1\t2"\n', "1\\n2"),
        ('"key"\t"value"\na1\t"1\\n2"\n', "1\\n2"),
        ('a1\t"x, y"\r\na2\tz\r\n', "x, y"),
        ("a1\t x\na2\t y\n", " x"),
        ('key,value\na1,"x\nb,y"\nc,C:\\\\tmp\n', "x\nb,y"),
        ("key|value\na1|1\n(1 row)\n", "1"),
    ],
)
def test_a_table_with_one_reading_is_loaded(
    content: str, value: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-q", stdin=content.encode())
    assert (outcome.code, outcome.stderr, stored_values(store)["a1"]) == (0, "", value)


@pytest.mark.parametrize(
    ("row", "options", "expected"),
    [
        ("1\tDune\ta\\nb", "--value title", {"1": "Dune"}),
        ("1\tDune\t\\N", "--value title", {"1": "Dune"}),
        ('1\tDune\t5\\" disk', "--value title", {"1": "Dune"}),
        ("1\tDune\ta\\nb", "--value note", {}),
        ("1\tDune\ta\\nb", "", {}),
        ("1\\t\tDune\tx", "--value title", {}),
        ('1\t"Dune"\t\\N', "--value title", {}),
        ('1\tDune\\\t5\\" disk', "--value note", {}),
    ],
)
def test_only_the_columns_that_are_loaded_can_be_in_doubt(
    row: str, options: str, expected: dict[str, str], kvctl: Command, store: FakeClient
) -> None:
    content = f"id\ttitle\tnote\n{row}\n".encode()
    outcome = kvctl("load", "--key", "id", *options.split(), stdin=content)
    assert (outcome.code, stored_values(store)) == (0 if expected else 1, expected)


def test_rows_wait_for_evidence_in_order_and_within_a_bound(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.transfer.formats.quoting_doubts.LOOKAHEAD_CHARS", 20)
    rows = f"far\t1\\n\nb\t{'x' * 20}\nc\t2\\n\nc\tlast\nd\t\\d\n"
    outcome = kvctl("load", "-o", "json", stdin=(HEADER + rows).encode())
    assert (outcome.code, outcome.document["refused"], outcome.error["line"]) == (1, 1, 2)
    assert stored_values(store) == {"b": "x" * 20, "c": "last", "d": "\\d"}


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


_SCANNED = st.lists(
    st.sampled_from(["\\", "n", "C:", '"x"', '"y', "\t", "\n", " ", "\0"]), max_size=3
)


@given(st.lists(_SCANNED.map("".join).map(str.encode), min_size=1, max_size=4))
def test_the_output_of_scan_is_never_misread_without_an_error(values: list[bytes]) -> None:
    # A value such as `"x""x"` is exactly what a CSV writer makes of `x"x`.
    assume(not any(b'""' in value for value in values))
    expected = [LoadedRecord(f"k{number}", (value,)) for number, value in enumerate(values)]
    text = "".join(f"{key}\t{escape_line(value)}\n" for key, (value,), *_ in expected)
    entries = read_entries(iter([text.encode()]), ReadOptions(header=False), InputReport())
    try:
        records = [entry.record for entry in entries]
    except InvalidRequestError as error:
        records = [error]
    errors = [record for record in records if isinstance(record, InvalidRequestError)]
    assert "--quoting backslash" in errors[0].hint if errors else records == expected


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


PSQL_WIDTHS = {"x": 1, "की": 2, "न्": 1, "👍🏽": 4, "日": 2, "e\u0301": 1, "|": 1, " ": 1}
"""The number of columns that psql 15 gives each piece of text."""
_PIECES = st.lists(st.sampled_from(sorted(PSQL_WIDTHS)), min_size=1, max_size=6).filter(
    lambda pieces: " " not in (pieces[0], pieces[-1])
)


def read_pairs(lines: list[str]) -> list[tuple[str, str] | None]:
    """Return each row's key and value, or None if the row is rejected."""
    entries = read_entries(iter(["\n".join(lines).encode()]), ReadOptions(), InputReport())
    return [
        (record.key, record.versions[0].decode()) if isinstance(record, LoadedRecord) else None
        for _, _, record in entries
    ]


@given(st.lists(st.tuples(_PIECES, _PIECES), min_size=1, max_size=3))
def test_a_borderless_psql_table_is_cut_at_psql_widths(rows: list[tuple[list[str], ...]]) -> None:
    def width(pieces: list[str]) -> int:
        return sum(map(PSQL_WIDTHS.__getitem__, pieces))

    keys, values = (max(5, *map(width, column)) for column in zip(*rows, strict=True))
    lines = [f"{'key':^{keys}} {'value':^{values}} ", f"{'-' * keys} {'-' * values}"]
    lines += ["".join([*key, " " * (keys - width(key) + 1), *value]) for key, value in rows]
    assert read_pairs(lines) == [("".join(key), "".join(value)) for key, value in rows]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([" key | value ", "-----+-------", " a|की| x"], [("a|की", "x")]),
        ([" key | value ", "-----+-------", " a   | की   +", "     | b"], [("a", "की\nb")]),
        ([" key | value ", "-----+-------", " a   | 1    +", " b   | 2"], [None]),
        (["key       value", "--------  -----", "कीकीकीकी  x"], [("कीकीकीकी", "x")]),
        (["key    value", "-----  -----", "न्न्न  x    "], [("न्न्न", "x")]),
        (["key   value", "----- -----", "न्न्न x    "], [("न्न्न", "x")]),
        (["key     value", "------  -----", "日本語  x       "], [None]),
        (["key  value ", "---- -----", "कीकीकी x"], [None]),
    ],
    ids=[
        *("bar in a cell", "line break", "false line break", "trimmed", "sqlite3", "sqlcmd"),
        *("two fits", "no fit"),
    ],
)
def test_a_row_is_cut_at_the_widths_of_its_tool_or_rejected(
    lines: list[str], expected: list[tuple[str, str] | None]
) -> None:
    assert read_pairs(lines) == expected


@pytest.mark.parametrize(
    ("content", "header"), [(b"key,value\na,1\n", None), (b"a\t1234\n", False)]
)
def test_the_first_record_does_not_wait_for_more_input(content: bytes, header: bool | None) -> None:
    def pipe() -> Iterator[bytes]:
        yield content
        pytest.fail("read past the first record")

    entry = next(read_entries(pipe(), ReadOptions(header=header), InputReport()))
    assert entry.record.key == "a"
