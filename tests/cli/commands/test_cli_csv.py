"""Tests for CSV and TSV: input is loaded correctly or rejected with a reason; dumps round-trip."""

import csv
import io
import json
from itertools import chain, islice, repeat

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.client import GetResult
from kvctl.transfer.formats.csv_dump import dump_row, header_row
from kvctl.transfer.formats.format_detection import read_entries
from kvctl.transfer.formats.jsonl import record_document
from kvctl.transfer.formats.reader_types import InputReport, LoadedRecord, ReadOptions
from kvctl_node.causality.dvvset import encode_object
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object

COLORS = {"c1": "red", "c2": "grün"}
TRICKY_TEXT = st.text("'=+-@\t\r\n \",;1a\0\ufeff", min_size=1, max_size=6)


def stored_values(store: FakeClient) -> dict[str, str]:
    return {key: (store.get(key).value or b"").decode() for key in store.objects}


@pytest.mark.parametrize(
    ("content", "options"),
    [
        ("c1,red\nc2,grün\n", ""),
        (",key,value\n0,c1,red\n1,c2,grün\n", ""),
        ("value,key\nred,c1\ngrün,c2", ""),
        ("\ufeffKey,Value\r\nc1,red\r\nc2,grün\r\n", ""),
        ('key, value\nc1, red\nc2, "grün"\n', ""),
        ("key , value\nc1  , red\nc2  , grün\n", ""),
        ("sep=;\nkey;value\nc1;red\nc2;grün\n", ""),
        ("\nkey,value\n\nc1,red\n,\nc2,grün\n\n", ""),
        ("key\tvalue\rc1\tred\rc2\tgrün\r", ""),
        ("Colors,\n,\nkey,value,\nc1,red,\nc2,grün,\n", ""),
        ("Colors, 2024\nkey,value\nc1,red\nc2,grün\n", "--skip-lines 1"),
        ("id,n,Color Name\nc1,1,red\nc2,2,grün\n", "--key ID --value colorname"),
        ("id,color\nc1,red\nc2,grün\n", "--header"),
        ("red,c1\ngrün,c2\n", "--no-header --key 2"),
        ("c1,red,\nc2,grün,\n", "--no-header --key 1"),
        ("c1,red,\nc2,grün,\n", "--no-header --value 2"),
        ("c1,red,\nc2,grün,x\n", "--no-header --key 1 --value 2"),
        ("key, value\nc1, red\nc2, grün\n", "--quoting none"),
        ("red:x:c1\ngrün:y:c2\n", "--no-header --key 3 --value 1 --delimiter :"),
    ],
)
def test_variations_of_a_table_load_the_same_records(
    content: str, options: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options.split(), stdin=content.encode())
    assert outcome.code == 0, outcome.stderr
    assert stored_values(store) == COLORS


@pytest.mark.parametrize("delimiter", ",;\t|")
@pytest.mark.parametrize("first_row", ["u1,al,", "u1,,", 'u1,al,""'])
def test_a_null_at_the_end_of_the_first_row_is_a_column(
    first_row: str, delimiter: str, kvctl: Command, store: FakeClient
) -> None:
    content = f"{first_row}\nu2,bo,admin\nu3,too,many,cells\n".replace(",", delimiter)
    outcome = kvctl("load", "--no-header", "--key=1", "--value=3", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (1, {"u1": "", "u2": "admin"})


def test_a_quoted_comma_is_not_the_delimiter_of_a_row_of_nulls(
    kvctl: Command, store: FakeClient
) -> None:
    kvctl("load", "--no-header", stdin=b'"a,b";\nc;d\n')
    assert stored_values(store) == {"a,b": "", "c": "d"}


def test_an_encoding_is_detected_or_requested(kvctl: Command, store: FakeClient) -> None:
    text = "key,value\nc1,red\nc2,grün\n"
    outcome = kvctl("load", stdin=text.encode("cp1252"))
    assert (outcome.code, stored_values(store)) == (1, {"c1": "red"})
    assert "line 3: invalid UTF-8" in outcome.stderr and "--encoding" in outcome.stderr
    for encoding, options in (("cp1252", ["--encoding", "windows-1252"]), ("utf-16", [])):
        store.objects.clear()
        assert kvctl("load", *options, stdin=text.encode(encoding)).code == 0
        assert stored_values(store) == COLORS


def test_the_columns_and_header_are_reported(kvctl: Command, store: FakeClient) -> None:
    outcome = kvctl("load", "-o", "json", stdin=b",key,value,note\n0,p1,red,x\n")
    layout = {"format": "csv", "header": True, "key_column": 2, "value_column": 3}
    assert outcome.document.items() >= layout.items()
    assert "key is column 2 ('key')" in outcome.stderr and "ignoring 'note'" in outcome.stderr
    assert "no header" in kvctl("load", stdin=b"c1,red\nc2,green\n").stderr


def test_without_a_value_column_the_row_is_stored_as_json(
    kvctl: Command, store: FakeClient
) -> None:
    assert kvctl("load", "--key", "id", stdin=b"name;id\nal;007\n").code == 0
    assert stored_values(store) == {"007": '{"name":"al","id":"007"}'}


@pytest.mark.parametrize(
    ("content", "options", "named"),
    [
        ("name,color\nal,red\n", "", "--no-header"),
        ("0,1\n5,red\n", "", "--no-header"),
        ("foo,value\nbar,value\n", "", "--no-header"),
        ("id,name\n1,al\n", "--key 1", "--header"),
        ("a,b\nkey,value\n", "", "--skip-lines 1"),
        ("key,Key,value\na,b,c\n", "", "--key"),
        ("key,n,n\na,b,c\n", "", "--value"),
        ("id,name\n1,al\n", "--key di", "'id', 'name'"),
        ("a;1,5\n", "--no-header", "--delimiter"),
        ("a,b,c\n", "--no-header", "--key"),
        ("key,value\n", "--encoding hex", "unknown encoding"),
        ("key,value\n", "--delimiter ab", "invalid delimiter"),
    ],
)
def test_an_ambiguous_table_stores_nothing_and_names_the_option(
    content: str, options: str, named: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options.split(), stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (2, {})
    assert named in outcome.stderr


def test_malformed_rows_are_rejected_with_their_line_numbers(
    kvctl: Command, store: FakeClient
) -> None:
    content = b'key,value\na,"1\n2"\nb,1,5\nc\n,x\nkey,value\nd,"x"y\ne,\nf,"open\ng,1\n'
    outcome = kvctl("load", "-o", "json", stdin=content)
    assert (outcome.code, stored_values(store)) == (1, {"a": "1\n2", "e": ""})
    assert outcome.document["problems"] == [
        "line 4: too many cells: expected 2, found 3 (at key 'b')",
        "line 5: too few cells: expected 2, found 1 (at key 'c')",
        "line 6: the key cell is empty",
        "line 7: the row repeats the header",
        "line 8: invalid quoting",
        "line 10: invalid quoting; the rest of the input was not loaded",
    ]


def test_a_table_is_streamed_and_may_have_large_cells() -> None:
    endless = chain([b"key,value\n"], repeat(b"k," + b"x" * 200_000 + b"\n"))
    entries = islice(read_entries(endless, ReadOptions(), InputReport()), 3)
    assert [entry.record for entry in entries] == [LoadedRecord("k", (b"x" * 200_000,))] * 3


@given(TRICKY_TEXT, st.lists(TRICKY_TEXT.map(str.encode) | st.binary(), min_size=1, max_size=2))
def test_a_dumped_row_round_trips_and_has_no_formula(key: str, versions: list[bytes]) -> None:
    result = GetResult(key.encode(), encode_object(stored_object(*versions)), cluster_id="c")
    row = dump_row(record_document(result))
    [entry] = read_entries(iter([header_row(), row]), ReadOptions(), InputReport())
    assert entry.record == LoadedRecord(key, tuple(versions))
    for cell in next(csv.reader(io.StringIO(row.decode(), newline=""))):
        assert cell.removeprefix("-").isdigit() or not cell.startswith(tuple("=+-@\t\r"))


ANNOTATED = [
    {"key": "=sum", "value": "=1+1", "enc": "utf-8"},
    {"key": "photo", "value": "/wA=", "enc": "base64"},
    {"key": "hits", "type": "counter", "total": 42},
    {"key": "tags", "type": "set", "elements": ["a", "b"], "enc": "utf-8"},
    {"key": "session", "expiring_value": "x", "enc": "utf-8", "expires_ms": 2**42},
    {"key": "cart", "siblings": [{"value": "a"}, {"deleted": True}]},
]


def read_records(lines: list[bytes], **options: object) -> tuple[list[object], InputReport]:
    report = InputReport()
    entries = read_entries(iter(lines), ReadOptions(**options), report)
    return [entry.record for entry in entries], report


@pytest.mark.parametrize("template", [b"%b,note\n", b"note,%b\n", b"note,%b,other\n"])
def test_added_columns_and_fields_do_not_change_what_a_dump_loads(template: bytes) -> None:
    dump = [header_row(), *map(dump_row, ANNOTATED)]
    expected, _ = read_records(dump)
    records, report = read_records([template % line.rstrip() for line in dump])
    assert records == expected
    assert "ignoring 'note'" in report.description
    lines = [json.dumps({"note": "n", **document}).encode() + b"\n" for document in ANNOTATED]
    records, report = read_records(lines)
    assert (records, report.ignored_fields) == (expected, {"note"})


def test_a_wider_table_is_decoded_only_where_its_enc_is_that_of_a_dump(
    kvctl: Command, store: FakeClient
) -> None:
    content = (
        b"key,value,enc,n\na,aGk=,base64,\nb,'=1,,\nc,68,hex,\nd,?,base64,\ne,5,record,\nf,6\n"
    )
    outcome = kvctl("load", stdin=content)
    assert (outcome.code, "2 rejected" in outcome.stderr) == (1, True)
    assert stored_values(store) == {"a": "hi", "b": "'=1", "c": "68", "f": "6"}
    outcome = kvctl("load", "--value", "value", stdin=content)
    assert (stored_values(store)["a"], "warning:" in outcome.stderr) == ("hi", False)


@pytest.mark.parametrize(
    ("options", "key"), [("--key id", "'=7"), ("--key-template {id}:{key}", "'=7:=a")]
)
def test_an_added_column_can_be_part_of_the_key(
    options: str, key: str, kvctl: Command, store: FakeClient
) -> None:
    kvctl("load", *options.split(), stdin=b"id,key,value,enc\n'=7,'=a,aGk=,base64\n")
    assert stored_values(store) == {key: "hi"}


def test_formula_escapes_are_removed_only_from_dumps(kvctl: Command, store: FakeClient) -> None:
    store.put("sum", "=1+1")
    dumped = kvctl("dump", "--format", "csv").stdout
    assert dumped == b"key,value,enc\nsum,'=1+1,utf-8\n"
    store.objects.clear()
    kvctl("load", stdin=dumped)
    kvctl("load", stdin=b"key,value\nother,'=1+1\n")
    assert stored_values(store) == {"sum": "=1+1", "other": "'=1+1"}


@pytest.mark.parametrize("text", ["=1", "'=1", "''=1", "' =1", "'-1", "-1", "'1", "'"])
def test_a_cell_that_looks_escaped_survives_a_dump_and_a_load(
    kvctl: Command, store: FakeClient, text: str
) -> None:
    store.put(text, text)
    dumped = kvctl("dump", "--format", "csv").stdout
    store.objects.clear()
    assert kvctl("load", stdin=dumped).code == 0
    assert stored_values(store) == {text: text}


def test_rows_that_replace_an_earlier_row_are_counted(kvctl: Command, store: FakeClient) -> None:
    content = b"city,name\nOslo,al\nRome,bo\nOslo,cy\nRome,too,many\n"
    outcome = kvctl("load", "--key", "city", "--value", "name", "-o", "json", stdin=content)
    assert outcome.document.items() >= {"loaded": 3, "replaced": 1, "refused": 1}.items()
    assert "1 replaced an earlier record" in outcome.stderr
    assert stored_values(store) == {"Oslo": "cy", "Rome": "bo"}


@pytest.mark.parametrize("key", ["--key=city", "--key-template={city}"])
@pytest.mark.parametrize(
    "content",
    [
        b"city,name\nOslo,al\nRome,bo\nOslo,cy\nRome,bo\nOslo,di\n",
        b'{"city":"Oslo","name":"al"}{"city":"Rome","name":"bo"}{"city":"Oslo","name":"cy"}'
        b'{"city":"Rome","name":"bo"}{"city":"Oslo","name":"di"}',
    ],
)
def test_different_records_for_a_chosen_key_fail_unless_allowed(
    content: bytes, key: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", key, "--value=name", stdin=content)
    assert (outcome.code, stored_values(store)) == (1, {"Oslo": "di", "Rome": "bo"})
    assert "error: 2 records" in outcome.stderr and "--allow-repeats" in outcome.stderr
    assert kvctl("load", key, "--value=name", "--allow-repeats", stdin=content).code == 0


@pytest.mark.parametrize(
    ("content", "options"),
    [(b"key,value\na,1\na,2\n", []), (b"id,value\na,2\na,2\n", ["--key=id"])],
)
def test_updates_of_a_key_and_exact_duplicates_are_ordinary(
    content: bytes, options: list[str], kvctl: Command, store: FakeClient
) -> None:
    assert (kvctl("load", *options, stdin=content).code, stored_values(store)) == (0, {"a": "2"})


@pytest.mark.parametrize("content", ["key\nc1\nc2\n", '\ufeff"id"\r\n"1"\r\n', "1\n2\n"])
@pytest.mark.parametrize(("options", "code"), [("", 1), ("--key id", 1), ("--format csv", 2)])
def test_a_single_column_is_named_as_the_problem(
    content: str, options: str, code: int, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options.split(), stdin=content.encode())
    assert (outcome.code, store.objects) == (code, {})
    assert "only one column" in outcome.stderr


@pytest.mark.ci
def test_an_empty_first_value_does_not_hide_the_delimiter(
    kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "--no-header", stdin=b"a;\nb;1,5\n")
    assert (outcome.code, stored_values(store)) == (0, {"a": "", "b": "1,5"})


def test_whitespace_in_a_key_is_kept(kvctl: Command, store: FakeClient) -> None:
    outcome = kvctl("load", "-q", stdin=b"key,value\na ,1\n")
    assert (outcome.code, outcome.stderr, stored_values(store)) == (0, "", {"a ": "1"})


@pytest.mark.ci
def test_a_line_that_is_too_long_is_not_split_into_records(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.transfer.formats.csv_input.CHARS_MAX", 20)
    outcome = kvctl("load", stdin=b"key,value\na," + b"x" * 30 + b",1\n")
    assert (outcome.code, store.objects) == (2, {})
    assert "line 2" in outcome.stderr
