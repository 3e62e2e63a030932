"""Tests for `kvctl load` and `kvctl dump`: bytes and siblings round-trip; errors are reported."""

from __future__ import annotations

import io
import json
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.client import GetResult
from kvctl.errors import ClusterUnreachableError
from kvctl.transfer import jsonl
from kvctl.transfer.jsonl import parse_record, read_lines, record_document
from kvctl.transfer.loader import REPORTED_REJECTIONS_MAX
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError
from kvctl_node.ring.partitioner import partition_of
from tests.cli.cli_run import Command
from tests.cli.fake_client import VALUE_BYTES_MAX, FakeClient, stored

VERSIONS = st.lists(st.one_of(st.none(), st.binary(max_size=50)), min_size=1, max_size=4).filter(
    lambda versions: any(version is not None for version in versions)
)


def records(*keys: str, value: str = "1") -> bytes:
    return b"".join(json.dumps({"key": key, "value": value}).encode() + b"\n" for key in keys)


def siblings(*values: str) -> bytes:
    versions = [{"value": value} for value in values]
    return json.dumps({"key": "k", "siblings": versions}).encode()


@given(st.text(st.characters(exclude_categories=["Cs"]), min_size=1), VERSIONS)
def test_a_dumped_line_parses_to_the_same_key_and_versions(
    key: str, versions: list[bytes | None]
) -> None:
    result = GetResult(key.encode(), encode_object(stored(*versions)), cluster_id="c")
    line = msgspec.json.encode(record_document(result))
    assert parse_record(line) == (key, tuple(versions))


def test_what_was_dumped_has_the_promised_fields_and_loads_siblings_included(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects.update(a=stored(b"text"), b=stored(b"\xff"), c=stored(b"1", b"2", None))
    store.objects["gone"] = stored(None)
    before = {key: store.get(key).to_json() for key in "abc"}
    dumped = kvctl("dump")
    assert dumped.stderr == "exported 3 records\n"
    a, b, c = dumped.lines
    assert a == {"key": "a", "value": "text", "enc": "utf-8"}
    assert b == {"key": "b", "value": "/w==", "enc": "base64"}
    assert [sibling["deleted"] for sibling in c["siblings"]] == [False, False, True]
    store.objects.clear()
    loaded = kvctl("load", "-", stdin=dumped.stdout)
    assert loaded.code == 0 and loaded.stderr.startswith("3 records loaded in ")
    assert {key: store.get(key).to_json() for key in "abc"} == before


def test_what_get_prints_in_json_can_be_loaded(kvctl: Command, store: FakeClient) -> None:
    store.objects["k"] = stored(b"v")
    assert parse_record(kvctl("get", "k", "-o", "json").stdout) == ("k", (b"v",))


def test_load_asks_for_order_per_key_and_keeps_many_in_flight(
    kvctl: Command, store: FakeClient
) -> None:
    kvctl("load", "-w", "3", stdin=records("k"))
    kvctl("load", "--in-flight", "7", stdin=b"")
    batches = [options for _, options in store.of("batch")]
    assert batches == [
        {"in_flight": limit, "ordered": True} for limit in (store.usual_in_flight, 7)
    ]
    ((_, options),) = store.of("put")
    assert options["w"] == 3


def test_a_file_is_stored_in_the_order_of_the_ring_and_lines_of_a_key_in_their_own(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    keys = [f"k{number % 100}" for number in range(200)]
    lines = b"".join(records(key, value=str(number)) for number, key in enumerate(keys))
    file = tmp_path / "records.jsonl"
    file.write_bytes(lines)
    assert kvctl("load", str(file)).code == 0
    written = [(key, options["value"]) for key, options in store.of("put")]
    expected = sorted(enumerate(keys), key=lambda pair: partition_of(pair[1].encode(), 2**20))
    assert written == [(key, b"%d" % number) for number, key in expected]

    store.calls.clear()
    assert kvctl("load", stdin=lines).code == 0  # A pipe may block, so it is not reordered.
    assert [key for key, _ in store.of("put")] == keys


def test_load_names_refused_records_goes_on_and_exits_with_1(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    store.failures["down"] = UnavailableError("too few replicas.", hint="wait.")
    store.failures["big"] = InvalidRequestError("the value is too large.")
    large, many = siblings("a", "x" * (VALUE_BYTES_MAX + 1)), siblings(*"abcde")
    file = tmp_path / "records.jsonl"
    file.write_bytes(
        records("a") + b"\nnonsense\n" + records("down", "big") + b'{"key":"none"}\n'
        b'{"key":"both","value":"1","siblings":[{"value":"2"}]}\n'
        b'{"key":"bad","value":"!","enc":"base64"}\n' + large + b"\n" + many + b"\n"
        b'{"key":"z","value":"1","ttl":5,"found":true}'
    )
    outcome = kvctl("load", str(file))
    assert outcome.code == 1
    lines = outcome.stderr.splitlines()
    assert lines[0].startswith("line 3: invalid record")
    assert sorted(lines[1:8]) == [
        "line 10: the key would have 5 siblings. (at key 'k')",
        "line 4: too few replicas. (at key 'down')",
        "line 5: the value is too large. (at key 'big')",
        "line 6: the record has no value (at key 'none')",
        "line 7: a record cannot have both a value and siblings (at key 'both')",
        "line 8: the value is not valid base64 (at key 'bad')",
        f"line 9: the value has {VALUE_BYTES_MAX + 1} bytes. (at key 'k')",
    ]
    assert lines[-2].startswith("2 records loaded in") and lines[-2].endswith("8 rejected")
    assert "unknown field 'ttl'" in lines[-1] and "found" not in lines[-1]
    assert store.objects.keys() == {"a", "z"}

    as_json = kvctl("load", "-o", "json", stdin=records("a", "down"))
    expected = {"code": 3, "kind": "unavailable", "message": "too few replicas.", "hint": "wait."}
    assert as_json.error == {**expected, "line": 2, "key": "down"}
    assert as_json.document.items() >= {"loaded": 1, "refused": 1}.items()


def test_refusals_beyond_twenty_are_counted_and_not_printed(
    kvctl: Command, store: FakeClient
) -> None:
    store.failures["k"] = IndeterminateError("nobody knows.")
    outcome = kvctl("load", "-o", "json", stdin=b"nonsense\n" * 100 + records("k") * 100)
    assert outcome.code == 1
    assert outcome.stderr.count('{"error"') == REPORTED_REJECTIONS_MAX
    assert outcome.document.items() >= {"refused": 100, "indeterminate": 100}.items()
    assert [problem.partition(":")[0] for problem in outcome.document["problems"]] == [
        "100 lines (1, 2, 3, 4, 5, ...)",
        "100 lines (101, 102, 103, 104, 105, ...)",
    ]


def test_each_cause_is_reported_once_with_its_first_lines(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    keys = [f"k{number}" for number in range(1, 51)]
    store.failures.update({key: InvalidRequestError(f"{key} is too large") for key in keys})
    file = tmp_path / "records.jsonl"  # A file is loaded in token order, not line order.
    file.write_bytes(records(*keys) + b'{"key":"x"}\n{"key":"y"}\n')
    assert [line for line in kvctl("load", str(file)).stderr.splitlines() if "line" in line] == [
        "2 lines (51, 52): the record has no value (at key 'x')",
        "50 lines (1, 2, 3, 4, 5, ...): k1 is too large (at key 'k1')",
    ]


def test_a_write_of_unknown_fate_alone_gives_exit_code_4(kvctl: Command, store: FakeClient) -> None:
    store.failures["k"] = IndeterminateError("nobody knows.")
    outcome = kvctl("load", stdin=records("k"))
    assert outcome.code == 4
    assert "line 1: nobody knows. (at key 'k')" in outcome.stderr
    assert "1 may or may not have been stored" in outcome.stderr


def test_load_stops_when_no_node_answers_any_more(kvctl: Command, store: FakeClient) -> None:
    """In-flight writes are indeterminate, so the exit code is 4. The counts are still printed."""
    store.failures["e"] = ClusterUnreachableError("no node answers.")
    outcome = kvctl("load", stdin=records(*"aef"))
    assert outcome.code == 5 and "error: no node answers." in outcome.stderr
    assert [key for key, _ in store.of("put")] == ["a", "e"]
    store.failures.update(dict.fromkeys("bcd", IndeterminateError("no answer in time.")))
    outcome = kvctl("load", "-o", "json", stdin=records(*"abcdef"))
    assert outcome.code == 4
    assert outcome.document.items() >= {"loaded": 1, "refused": 1, "indeterminate": 3}.items()
    assert outcome.stderr.count("no answer in time") == 1  # Once, not per record.
    assert "3 records may or may not have been stored" in outcome.stderr


def test_load_stops_when_the_nodes_are_there_and_acknowledge_nothing(
    kvctl: Command, store: FakeClient
) -> None:
    """Each write to paused nodes waits for the full timeout, so a large file would take hours."""
    keys = [f"k{number}" for number in range(100)]
    store.failures.update(dict.fromkeys(keys[1:], IndeterminateError("no answer in time.")))
    outcome = kvctl("load", "--in-flight", "2", stdin=records(*keys))
    assert outcome.code == 4
    assert "stopped acknowledging writes; 13 records may or may not have" in outcome.stderr
    assert len(store.of("put")) == 14

    del store.failures["k9"]
    outcome = kvctl("load", "--in-flight", "2", stdin=records(*keys[:20]))
    assert (
        "stopped acknowledging" not in outcome.stderr
    )  # One acknowledgment shows that the nodes are alive.


@pytest.mark.parametrize(
    ("refused", "code", "told", "sent"),
    [
        (b"a", 1, "line 1: 1 of W=2 replicas can be reached.", [b"a"]),
        (b"b", 4, "line 1: stored only 1 of the record's 3 siblings: 1 of W=2", [b"a", b"b"]),
    ],
)
def test_siblings_are_restored_by_one_overwrite_and_others_that_join_it(
    refused: bytes, code: int, told: str, sent: list[bytes], kvctl: Command, store: FakeClient
) -> None:
    """No blind puts follow a failed overwrite, and a partial restore is reported."""
    store.refused_values[refused] = UnavailableError("1 of W=2 replicas can be reached.")
    outcome = kvctl("load", stdin=siblings(*"abc"))
    assert outcome.code == code and told in outcome.stderr
    assert [options["value"] for _, options in store.of("put")] == sent
    store.refused_values.clear()
    store.calls.clear()
    assert kvctl("load", stdin=siblings(*"abc")).code == 0
    assert [options["blind"] for _, options in store.of("put")] == [False, True, True]
    assert [sibling.value for sibling in store.get("k").siblings] == [b"a", b"b", b"c"]


def test_a_dump_can_be_sorted_to_be_compared(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "ab":
        store.put(key, key)
    results = list(store.scan())
    monkeypatch.setattr(store, "scan", lambda *_, **__: reversed(results))
    assert [line["key"] for line in kvctl("dump").lines] == ["b", "a"]
    assert [line["key"] for line in kvctl("dump", "--sort").lines] == ["a", "b"]


def test_a_w_above_n_is_a_usage_error_before_any_record(kvctl: Command, store: FakeClient) -> None:
    assert kvctl("load", "-w", "9", stdin=records("k")).code == 2
    assert not store.calls


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("[R,\nR", "line 1: the array that starts on this line has no closing ]"),
        ("[R]\n[\nR,\nR,\n", "line 2: the array that starts on this line has no closing ]"),
        ("[R,\n[R]", "line 1: the array that starts on this line has no closing ]"),
        ('[R,R,\n{"key":"k', "line 2: invalid record"),
        ("[R,R,\n7]", "line 2: invalid record"),
    ],
)
def test_of_an_array_that_is_cut_off_the_records_are_stored_and_that_is_said_once(
    kvctl: Command, store: FakeClient, text: str, told: str
) -> None:
    outcome = kvctl("load", stdin=text.encode().replace(b"R", records("k").strip()))
    assert outcome.code == 1 and outcome.stderr.startswith(told)
    assert "1 rejected" in outcome.stderr and len(store.of("put")) == text.count("R")


def test_a_file_that_cannot_be_read_is_a_usage_error(kvctl: Command) -> None:
    assert kvctl("load", "absent.jsonl").code == 2


def test_lines_are_numbered_as_in_the_file_and_too_long_ones_are_not_read_into_memory(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(jsonl, "LINE_BYTES_MAX", 10)
    text = b"1234567890\n\n" + b"x" * 35 + b"\nlast"
    assert list(read_lines(io.BytesIO(text))) == [(1, b"1234567890\n"), (3, None), (4, b"last")]
