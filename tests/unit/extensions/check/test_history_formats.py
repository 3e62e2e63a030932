"""Tests that a history has the same meaning, and the same errors, in JSON and in EDN."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from kvctl.extensions.check import History, HistoryError
from kvctl.extensions.check.history.edn import Keyword, write_edn

Entry = dict[str, Any]
Encoder = Callable[[Entry], str]


def as_edn(entry: Entry) -> str:
    return write_edn({Keyword(name): value for name, value in entry.items()})


@pytest.fixture(params=[json.dumps, as_edn, write_edn], ids=["json", "edn", "edn with string keys"])
def encode(request: pytest.FixtureRequest) -> Any:
    return request.param


def operation(f: str, value: Any, process: int = 0, **fields: Any) -> list[Entry]:
    return [
        {"process": process, "type": type, "f": f, "value": value, **fields}
        for type in ("invoke", "ok")
    ]


def encode_lines(entries: list[Entry], encode: Encoder) -> str:
    return "".join(f"{encode(entry)}\n" for entry in entries)


def parse_error(text: str | bytes) -> str:
    with pytest.raises(HistoryError) as raised:
        History.parse(text)
    return raised.value.message


@pytest.mark.parametrize("name", ["history.edn", "history.jsonl", "history"])
def test_the_file_name_does_not_select_the_format(
    encode: Encoder, name: str, tmp_path: Path
) -> None:
    (tmp_path / name).write_text(encode_lines(operation("write", '{:a 1} {"a": 1}'), encode))
    [write] = History.read(tmp_path / name).operations
    assert write.value == '{:a 1} {"a": 1}'


def test_a_comment_does_not_select_the_format() -> None:
    text = '; converted from {"process": 0}\n' + encode_lines(operation("write", 1), as_edn)
    assert len(History.parse(text).operations) == 1


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        (operation("write", 1, key="a"), [("write", "a", 1)]),
        (operation("write", ["a", 1]), [("write", "a", 1)]),
        (operation("write", ["a", 1], key="a"), [("write", "a", 1)]),
        (operation("write", [1, 2], key="a"), [("write", "a", (1, 2))]),
        (operation("write", [1, 2], key=None), [("write", None, (1, 2))]),
        (operation("cas", [1, 2]), [("cas", None, (1, 2))]),
        (operation("txn", [["w", 5, 1], ["r", 6, 2]]), [("write", "5", 1), ("read", "6", 2)]),
    ],
)
def test_keys_are_found_in_fields_pairs_and_transactions(
    encode: Encoder, entries: list[Entry], expected: list[tuple[Any, ...]]
) -> None:
    numbered = [{**entry, "index": index, "time": index} for index, entry in enumerate(entries)]
    for written in (entries, numbered):
        operations = History.parse(encode_lines(written, encode)).operations
        assert [(op.f, op.key, op.value) for op in operations] == expected


def test_optional_fields_are_read(encode: Encoder) -> None:
    entries = operation("read", None, siblings=[1, 2], final=True, node=3, error=["timeout"])
    [read] = History.parse(encode_lines(entries, encode)).operations
    assert (read.siblings, read.final, read.node, read.error) == ((1, 2), True, "3", "['timeout']")


def test_a_lagging_timestamp_is_accepted_but_concatenated_logs_are_not(encode: Encoder) -> None:
    def timed(*times: int) -> str:
        entries = operation("write", 1) + operation("read", 1, process=1)
        pairs = zip(entries, times, strict=True)
        return encode_lines([{**entry, "time": time} for entry, time in pairs], encode)

    assert [line.time for line in History.parse(timed(10, 30, 29, 40)).lines] == [10, 30, 30, 40]
    assert parse_error(timed(30, 40, 10, 20)).startswith("line 4: entries must be in time order")


@pytest.mark.parametrize("opening", ["", "["])
def test_only_an_incomplete_last_line_is_ignored(encode: Encoder, opening: str) -> None:
    first, second = map(encode, operation("write", "abc"))
    for end in range(1, len(second)):
        assert len(History.parse(f"{opening}{first}\n{second[:end]}").lines) == 1
    assert parse_error(f"{opening}{first}\n{second[:-1]}\n").startswith("line 2: invalid")
    assert parse_error(f"{opening}{first}\n{second[:-1]}\n{first}").startswith("line 2: invalid")


def test_each_cause_is_reported_once_with_the_lines_of_the_file(encode: Encoder) -> None:
    entries: list[Entry] = [{"process": number, "type": "ok"} for number in range(1000)]
    entries[1:3] = [{"process": 0, "type": type, "f": "read"} for type in ("begin", "end")]
    assert parse_error("[\n" + encode_lines(entries, encode) + "]") == (
        "998 lines (2, 5, 6, 7, 8, ...): missing field 'f'; "
        "2 lines (3, 4): type must be one of invoke, ok, fail, info (found 'begin')"
    )


def test_pairing_errors_name_the_lines_of_the_file(encode: Encoder) -> None:
    entries = operation("txn", [["w", 5, 1], ["w", 6, 1]]) + operation("read", 1)[1:] * 2
    assert parse_error("\n\n".join(map(encode, entries))) == (
        "2 lines (5, 7): completion without an invocation (read by process 0)"
    )


@pytest.mark.parametrize("text", ["process,type,f\n0,invoke,read\n", "<html>", "[1, 2]"])
def test_another_format_is_rejected_with_one_message(text: str) -> None:
    assert parse_error(text) == "the input is not a JSON or EDN history"


@pytest.mark.parametrize("text", ["", "\n", "[]", "; no operations\n"])
def test_an_empty_history_has_no_operations(text: str) -> None:
    assert History.parse(text).operations == ()


@pytest.mark.parametrize(
    "entry", [7, ["write", 1], {"process": [0], "type": "invoke", "f": "read"}], ids=str
)
def test_an_entry_of_the_wrong_type_is_reported_with_its_line(encode: Encoder, entry: Any) -> None:
    invalid = json.dumps(entry) if encode is json.dumps else write_edn(entry)
    text = f"[{encode_lines(operation('write', 1), encode)}{invalid}\n]"
    assert parse_error(text).startswith("line 3: ")


@pytest.mark.parametrize(
    "value", ["[1}", r'"\q"', "9" * 5000, "[" * 5000], ids=["bracket", "escape", "number", "depth"]
)
def test_an_invalid_edn_value_is_reported_with_its_line(value: str) -> None:
    text = f"{encode_lines(operation('write', 1), as_edn)}{{:value {value}}}\n"
    assert parse_error(text).startswith("line 3: invalid EDN")


@pytest.mark.ci
def test_a_value_that_is_nested_too_deeply_is_rejected(encode: Encoder) -> None:
    text = encode_lines(operation("write", "VALUE"), encode)
    assert "nested too deeply" in parse_error(text.replace('"VALUE"', "[" * 700 + "]" * 700))
