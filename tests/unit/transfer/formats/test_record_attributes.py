"""Tests that choosing a key or a value changes nothing else about a record."""

import base64
import csv
import io
import json
import shlex
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.cli.commands.load_options import InputOptions
from kvctl.client import GetResult
from kvctl.transfer.formats import csv_dump
from kvctl.transfer.formats.format_detection import read_entries
from kvctl.transfer.formats.jsonl import record_document
from kvctl.transfer.formats.reader_types import InputReport, LoadedRecord, pack_expiry, pack_types
from kvctl_node.causality.dvvset import ValueType, encode_object
from kvctl_node.errors import InvalidRequestError
from tests.cli.fake_client import stored_object

LATER_MS = 4_102_444_800_000
DURATIONS = ("Expires In", "cache-ttl", "expiry_days", "expire_after_seconds", "expiry_time_left")
TIMES = ("expiry", "Expiration", "expires", "expires_at", "expiresAtMs", "session_expiry_timestamp")
OPTIONS = {
    "--key": "key_name",
    "--key-template": "key_template",
    "--value": "value_name",
    "--format": "format",
}
Document = dict[str, Any]


def read(content: bytes, line: str = "", **others: Any) -> list[LoadedRecord | InvalidRequestError]:
    words = shlex.split(line)
    options = {OPTIONS[name]: text for name, text in zip(words[::2], words[1::2], strict=True)}
    validated = InputOptions(**options, **others).validated()
    return [entry.record for entry in read_entries(iter([content]), validated, InputReport())]


def as_lines(document: Document) -> bytes:
    return json.dumps(document).encode() + b"\n"


def as_array(document: Document) -> bytes:
    return json.dumps([document], indent=2).encode()


def as_csv_dump(document: Document) -> bytes:
    return csv_dump.header_row() + csv_dump.dump_row(document)


def as_columns(document: Document) -> bytes:
    text = io.StringIO()
    csv.writer(text).writerows([document, document.values()])
    return text.getvalue().encode()


def as_data_frame(document: Document) -> bytes:
    return as_lines({"columns": [*document], "data": [[*document.values()]]})


keys = st.sampled_from(["k", "=formula", "a,b", "schlüssel"])
values = st.binary(max_size=6) | st.sampled_from([b"text", b"=1+1", b"aGk=", b'{"n": 1}'])
expiries = st.none() | st.integers(LATER_MS, LATER_MS + 9)


@st.composite
def dumped_records(draw: st.DrawFn) -> tuple[LoadedRecord, Document]:
    """Draw a record of any type, with the document that `dump` writes for it."""
    key, kind = draw(keys), draw(st.sampled_from(["plain", "siblings", "counter", "set"]))
    if kind in ("plain", "siblings"):
        count = 1 if kind == "plain" else 2
        versions = draw(st.lists(values, min_size=count, max_size=count, unique=True))
        times = [draw(expiries) for _ in versions]
        content = encode_object(stored_object(*versions, expires_ms=times))
        document = record_document(GetResult(key.encode(), content, cluster_id="0" * 32))
        return LoadedRecord(key, tuple(versions), pack_expiry(times)), document
    document, expires_ms = {"key": key, "type": kind}, draw(expiries)
    if kind == "counter":
        document["total"] = draw(st.integers(-9, 9))
        versions = [b"%d" % document["total"]]
    else:
        versions = sorted(draw(st.sets(values, min_size=1, max_size=3)))
        document |= {"elements": [base64.b64encode(v).decode() for v in versions], "enc": "base64"}
    if expires_ms:
        document["expires_ms"] = expires_ms
    times, types = [expires_ms] * len(versions), [ValueType[kind.upper()]] * len(versions)
    return LoadedRecord(key, tuple(versions), pack_expiry(times), pack_types(types)), document


SELECTIONS = [
    *("", "--format dump", "--format dump --key key", "--format dump --key-template copy:{key}"),
    *("--value value", "--key key --value value", "--key KEY --value Value"),
    *("--key-template copy:{key}", "--key-template copy:{key} --value value"),
]


def assert_equal_or_rejected(
    record: LoadedRecord, content: bytes, line: str, **others: Any
) -> None:
    [loaded] = read(content, line, **others)
    expected = record._replace(key=f"copy:{record.key}") if "copy:" in line else record
    is_plain = len(record.versions) == 1 and not record.types
    must_load = not line or "dump" in line or (is_plain and "--value" in line)
    assert loaded == expected or (isinstance(loaded, InvalidRequestError) and not must_load), line


@pytest.mark.parametrize("write", [as_lines, as_array, as_csv_dump])
@given(dumped=dumped_records())
def test_a_dumped_record_is_equal_or_rejected_however_its_fields_are_selected(
    write: Callable[[Document], bytes], dumped: tuple[LoadedRecord, Document]
) -> None:
    record, document = dumped
    for line in SELECTIONS:
        assert_equal_or_rejected(record, write(document), line)
    if write is as_csv_dump:
        for line in ("--key key", "--key 1 --value 2"):
            assert_equal_or_rejected(record, write(document), line, header=True)
        return
    for name in document.keys() & {"total", "elements", "siblings"}:
        for path in (name, f"{name}.0", f"{name}.0.value"):
            assert_equal_or_rejected(record, write(document), f"--value {path}")
    [whole] = read(write(document), "--key key")
    assert json.loads(whole.versions[0]) == document


@pytest.mark.parametrize("write", [as_lines, as_columns, as_data_frame])
@given(
    value=values,
    expires_ms=expiries,
    marker=st.sampled_from([{"enc": "base64"}, {"base64": True}, {"Encoding": "BASE64"}]),
)
def test_the_attributes_of_a_foreign_record_apply_however_its_fields_are_selected(
    write: Callable[[Document], bytes], value: bytes, expires_ms: int | None, marker: Document
) -> None:
    document = {"key": "k", "value": base64.b64encode(value).decode(), "expires_ms": expires_ms}
    record = LoadedRecord("k", (value,), pack_expiry([expires_ms]))
    for line in SELECTIONS:
        if not line or "--value" in line:
            assert_equal_or_rejected(record, write(document | marker), line)


@pytest.mark.parametrize("write", [as_lines, as_columns, as_data_frame])
@pytest.mark.parametrize("line", ["", "--key key --value value", "--value note"])
def test_a_ttl_by_any_name_rejects_its_record(
    write: Callable[[Document], bytes], line: str
) -> None:
    document = {"key": "k", "value": "v", "note": "v"}
    for name in ("ttl", "expiration_ttl", "time_to_live", "TimeToLive", *DURATIONS):
        content = write(document | {name: 60})
        [rejected] = read(content, line)
        assert repr(name) in str(rejected)
        assert read(content, line, ignore_ttl=True) == [LoadedRecord("k", (b"v",))]
    for name in ("passport_expiry", "bottle", "expired", "ttl_policy"):
        assert read(write(document | {name: 60}), line) == [LoadedRecord("k", (b"v",))]


@pytest.mark.parametrize("write", [as_lines, as_columns, as_data_frame])
@pytest.mark.parametrize("name", [*TIMES, "expiry_date"])
def test_a_time_describes_only_the_field_named_value(
    write: Callable[[Document], bytes], name: str
) -> None:
    document = {"key": "k", "value": "v", "note": "n", name: "2031-01-02"}
    assert repr(name) in str(*read(write(document), "--value value"))
    assert read(write(document), "--value note") == [LoadedRecord("k", (b"n",))]
    loaded = read(write(document | {"expires_ms": LATER_MS}), "--value note")
    assert loaded == [LoadedRecord("k", (b"n",), (LATER_MS,))]


@pytest.mark.parametrize(
    ("name", "path", "is_loaded"),
    [
        ("expires_at", "row.value", False),
        ("expires_at", "value.note", False),
        ("expires_at", "row.note", True),
        ("expiry_date", "row.value", True),
        ("ttl", "row.note", False),
    ],
)
def test_an_outer_time_describes_only_a_field_named_value(
    name: str, path: str, is_loaded: bool
) -> None:
    inner = {"value": "v", "note": "v"}
    [loaded] = read(
        as_lines({"key": "k", "row": inner, "value": inner, name: 9}), f"--value {path}"
    )
    assert (loaded == LoadedRecord("k", (b"v",))) == is_loaded


def test_a_bare_encoding_does_not_name_a_column_without_a_name() -> None:
    loaded = read(b"id,,encoding\nk,main,base64\n", "--key id --value 2")
    assert loaded == [LoadedRecord("k", (b"main",))]


@pytest.mark.parametrize("write", [as_lines, as_columns])
@pytest.mark.parametrize(
    ("document", "line", "value"),
    [
        ({"key": "k", "value": "aGk=", "base64": False}, "", b"aGk="),
        ({"key": "k", "value": "aGk=", "enc": "utf-8", "base64": True}, "", b"aGk="),
        ({"key": "k", "value": "YUdrPQ==", "enc": "base64", "base64": True}, "", b"aGk="),
        ({"key": "k", "value": "YUdrPQ==", "enc": "base64", "base64": 1}, "--value value", b"aGk="),
        ({"key": "k", "value": "aGk=", "enc": "utf-8", "base64": True}, "--value value", b"aGk="),
        ({"key": "k", "value": "6869", "enc": "hex"}, "--value value", b"6869"),
        ({"key": "k", "value": "aGk=", "enc": "base64", "name": "John"}, "--value name", b"John"),
        ({"key": "k", "img": "aGk=", "enc": "base64", "name": "a.txt"}, "--value name", b"a.txt"),
        ({"key": "k", "content": "aGk=", "encoding": "base64", "n": "main"}, "--value n", b"main"),
        ({"key": "k", "content": "aG\nk=\n", "encoding": "base64"}, "--value content", b"hi"),
        ({"key": "k", "data": "aGk=", "body": "aGk=", "enc": "base64"}, "--value data", None),
        ({"key": "k", "name": "tea", "expiry_date": "2031-01-02"}, "--value name", b"tea"),
        ({"key": "k", "value": "v", "expiry_date": "2031-01-02"}, "--value value", None),
        ({"key": "k", "ttl": 60}, "--value ttl", b"60"),
        ({"ttl": "k", "value": "v"}, "--key ttl --value value", b"v"),
        ({"key": "k", "img": "aGk=", "enc": "base64"}, "--value img", b"aGk="),
        (
            {"id": "k", "filename": "main", "encoding": "base64"},
            "--key id --value filename",
            b"main",
        ),
        ({"key": "k", "payload": "aGk=", "payload_encoding": "base64"}, "--value payload", b"hi"),
        ({"key": "k", "payload": "aGk=", "payload_encoding": "string"}, "--value payload", b"aGk="),
        ({"key": "k", "my_img": "aGk=", "myImgBase64": True}, "--value my_img", b"hi"),
        ({"key": "k", "img": "a.png", "img_enc": "base64"}, "--value img", None),
        ({"key": "k", "n": "main", "payload_encoding": "base64"}, "--value n", b"main"),
        ({"key": "k", "n": "main", "x_encoding": "base64"}, "--value n", b"main"),
        (
            {"key": "k", "data": "aGk=", "body": "", "enc": "base64", "data_enc": "base64"},
            "--value data",
            b"hi",
        ),
        (
            {"key": "k", "value": "v", "enc": "utf-8", "img": "aGk=", "img_enc": "base64"},
            "--value img",
            b"hi",
        ),
        ({"key": "k", "value": "not base64", "base64": True}, "", None),
    ],
)
def test_an_attribute_applies_only_to_what_it_describes(
    write: Callable[[Document], bytes], document: Document, line: str, value: bytes | None
) -> None:
    [loaded] = read(write(document), line)
    if value is None:
        assert isinstance(loaded, InvalidRequestError)
    else:
        assert loaded == LoadedRecord("k", (value,))


@pytest.mark.parametrize(
    "document",
    [
        {"id": "k", "row": {"value": "aGk=", "base64": True, "expires_ms": LATER_MS}},
        {"id": "k", "expires_ms": LATER_MS, "base64": True, "row": {"value": "hi"}},
        {"id": "k", "expires_ms": LATER_MS + 1, "row": {"value": "hi", "expires_ms": LATER_MS}},
    ],
)
def test_a_nested_value_has_the_attributes_of_the_objects_around_it(document: Document) -> None:
    loaded = read(as_lines(document), "--key id --value row.value")
    assert loaded == [LoadedRecord("k", (b"hi",), (LATER_MS,))]


@pytest.mark.parametrize("write", [as_lines, as_csv_dump])
def test_another_field_of_a_dumped_record_expires_with_it(
    write: Callable[[Document], bytes],
) -> None:
    content = write({"key": "k", "value": "/w==", "enc": "base64", "expires_ms": LATER_MS})
    assert read(content, "--value key") == [LoadedRecord("k", (b"k",), (LATER_MS,))]


@pytest.mark.parametrize(("encoding", "ignored"), [("base64", set()), ("hex", {"encoding"})])
def test_an_encoding_that_is_not_applied_is_reported(encoding: str, ignored: set[str]) -> None:
    content, report = as_lines({"key": "k", "value": "6869", "encoding": encoding}), InputReport()
    assert len([*read_entries(iter([content]), InputOptions().validated(), report)]) == 1
    assert report.ignored_fields == ignored


@pytest.mark.parametrize("write", [as_lines, as_columns])
def test_a_part_of_the_key_is_data_unless_it_is_expires_ms(
    write: Callable[[Document], bytes],
) -> None:
    content = write({"expiry": "june", "expires_ms": LATER_MS, "price": 5})
    loaded = read(content, "--key-template {expiry}:{expires_ms} --value price")
    assert loaded == [LoadedRecord(f"june:{LATER_MS}", (b"5",), (LATER_MS,))]
    loaded = read(write({"expiry": "june", "price": 5}), "--key-template o:{expiry} --value price")
    assert loaded == [LoadedRecord("o:june", (b"5",))]


def test_a_base64_flag_cannot_describe_siblings() -> None:
    document = {"key": "k", "siblings": [{"value": "YQ=="}, {"value": "Yg=="}], "base64": True}
    assert "cannot apply to siblings" in str(*read(as_lines(document)))


@pytest.mark.parametrize(
    ("pair", "exporter"),
    [
        ({"key": "YQ==", "mod_revision": 2, "value": "MQ=="}, "etcd"),
        ({"key": "a", "flags": 0, "value": "MQ=="}, "consul"),
        ({"Key": "a", "Flags": 0, "Value": "MQ=="}, "consul"),
    ],
)
def test_the_base64_of_an_export_is_stored_only_on_request(pair: Document, exporter: str) -> None:
    [rejected] = read(as_array(pair), "--key key --value value")
    assert f"`--format {exporter}`" in rejected.hint
    [record] = read(as_array(pair), "--key key --value value --format json")
    assert record.versions == (b"MQ==",)
