"""Tests that part of a DynamoDB item loads like the same part of a plain object."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl_node.errors import InvalidRequestError
from tests.unit.transfer.formats.test_record_attributes import LATER_MS, Document, as_lines, read


def wrap(value: Any) -> Document:
    match value:
        case None:
            return {"NULL": True}
        case bool():
            return {"BOOL": value}
        case int():
            return {"N": str(value)}
        case str():
            return {"S": value}
        case list():
            return {"L": [*map(wrap, value)]}
        case _:
            return {"M": {name: wrap(member) for name, member in value.items()}}


def read_item(attributes: Document, line: str) -> LoadedRecord | InvalidRequestError:
    [loaded] = read(as_lines({"id": {"S": "k"}} | attributes), f"--key id.S {line}")
    return loaded


def outcome(document: Document, line: str) -> LoadedRecord | str:
    [loaded] = read(json.dumps(document, separators=(",", ":")).encode(), line)
    return loaded if isinstance(loaded, LoadedRecord) else loaded.message


scalars = st.sampled_from([None, True, False, 0, -1, 60, LATER_MS, "", "aGk=", "base64", "a b"])
values = st.recursive(
    scalars,
    lambda inner: (
        st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from("SNx"), inner, max_size=2)
    ),
    max_leaves=4,
)
attributes = st.dictionaries(
    st.sampled_from(["ttl", "expires_ms", "expiry", "encoding", "base64", "note_encoding"]), scalars
)


@given(name=st.sampled_from(["value", "content", "note"]), value=values, others=attributes)
def test_an_attribute_loads_like_a_plain_field(name: str, value: Any, others: Document) -> None:
    plain = {"id": "k", name: value} | others
    expected = outcome(plain, f"--key id --value {name}")
    item, [descriptor] = wrap(plain)["M"], wrap(value)
    for document, prefix in [
        (item, ""),
        ({"Items": [item], "Count": 1}, ""),
        ({"Item": item}, "Item."),
        ({"eventName": "INSERT", "dynamodb": {"NewImage": item}}, "dynamodb.NewImage."),
    ]:
        for path in (name, f"{name}.{descriptor}"):
            assert outcome(document, f"--key {prefix}id.S --value {prefix}{path}") == expected


@pytest.mark.parametrize(
    ("attribute", "path", "value"),
    [
        ({"B": "/wA="}, "a.B", b"\xff\0"),
        ({"B": "/wA="}, "a", b"\xff\0"),
        ({"M": {"b": {"B": "/wA="}}}, "a.M.b.B", b"\xff\0"),
        ({"M": {"b": {"B": "/wA="}}}, "a", b'{"b":"/wA="}'),
        ({"M": {"B": {"S": "/wA="}}}, "a.M.B", b"/wA="),
        ({"L": [{"S": "x"}, {"B": "/wA="}]}, "a.L.1", b"\xff\0"),
        ({"BS": ["/wA="]}, "a.BS.0", b"\xff\0"),
        ({"BS": ["/wA="]}, "a.BS", b'["/wA="]'),
        ({"SS": ["/wA="]}, "a.SS.0", b"/wA="),
        ({"NS": ["1.10", "9" * 38, ".5"]}, "a", b'[1.10,%b,".5"]' % (b"9" * 38)),
    ],
)
def test_each_type_is_unwrapped(attribute: Document, path: str, value: bytes) -> None:
    assert read_item({"a": attribute}, f"--value {path}") == LoadedRecord("k", (value,))


@pytest.mark.parametrize(
    ("others", "expires_ms"),
    [
        ({"ttl": {"NULL": True}}, ()),
        ({"ttl": {"N": "0"}}, ()),
        ({"expires_ms": {"N": str(LATER_MS)}}, (LATER_MS,)),
    ],
)
def test_an_expiry_is_unwrapped(others: Document, expires_ms: tuple[int, ...]) -> None:
    loaded = read_item({"name": {"S": "al"}} | others, "--value name.S")
    assert loaded == LoadedRecord("k", (b"al",), expires_ms)


def test_a_binary_attribute_is_decoded_only_once() -> None:
    loaded = read_item({"data": {"B": "YUdrPQ=="}, "encoding": {"S": "base64"}}, "--value data.B")
    assert loaded == LoadedRecord("k", (b"aGk=",))


def test_a_part_of_the_key_is_data() -> None:
    content = as_lines({"Item": {"ttl": {"N": "60"}, "name": {"S": "al"}}})
    assert read(content, "--key Item.ttl.N --value Item.name") == [LoadedRecord("60", (b"al",))]


def test_a_whole_item_keeps_its_types() -> None:
    item = {"id": {"S": "k"}, "avatar": {"B": "aGk="}, "ttl": {"N": "60"}}
    expected = [LoadedRecord("k", (json.dumps(item).encode(),))]
    assert read(as_lines(item), "--key id.S") == expected
    assert read(as_lines({"Item": item}), "--key Item.id.S --value Item") == expected


@pytest.mark.parametrize(
    ("document", "line"),
    [
        ({"id": "k", "a": {"B": "aGk="}}, "--key id --value a.B"),
        ({"id": "k", "item": {"a": {"B": "aGk="}}}, "--key id --value item.a.B"),
        ({"id": {"S": "k"}, "a": {"M": {"b": {"c": "aGk="}}}}, "--key id.S --value a.M.b.c"),
        ({"id": {"S": "k"}, "a": {"B": "aGk=", "C": "x"}}, "--key id.S --value a.B"),
        ({"id": {"S": "k"}, "a": {"B": "aGk="}, "n": {"N": 1}}, "--key id.S --value a.B"),
        ({"id": {"S": "k"}, "a": {"B": "aGk="}}, "--key id.S --value a.B --format json"),
    ],
)
def test_other_objects_are_stored_as_written(document: Document, line: str) -> None:
    assert read(as_lines(document), line) == [LoadedRecord("k", (b"aGk=",))]


def test_an_invalid_attribute_rejects_its_record() -> None:
    assert "not valid base64" in str(read_item({"a": {"B": "?"}}, "--value a"))
    nested: Document = {"S": "x"}
    for _ in range(101):
        nested = {"L": [nested]}
    assert "more than 100 levels" in str(read_item({"a": nested}, "--value a"))
