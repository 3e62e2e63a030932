"""Tests for `kvctl load` and `kvctl dump`: bytes and siblings round-trip; errors are reported."""

import io
import json
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.client import GetResult
from kvctl.errors import ClusterUnreachableError
from kvctl.transfer.formats import jsonl
from kvctl.transfer.formats.jsonl import parse_record, read_lines, record_document
from kvctl.transfer.writes.load_tally import REPORTED_REJECTIONS_MAX
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError
from kvctl_node.ring.partitioner import partition_of
from tests.cli.cli_run import Command
from tests.cli.fake_client import VALUE_BYTES_MAX, FakeClient, stored_object

VERSIONS = st.lists(st.one_of(st.none(), st.binary(max_size=50)), min_size=1, max_size=4).filter(
    lambda versions: any(version is not None for version in versions)
)


def record_lines(*keys: str, value: str = "1") -> bytes:
    return b"".join(json.dumps({"key": key, "value": value}).encode() + b"\n" for key in keys)


def siblings_line(*values: str) -> bytes:
    versions = [{"value": value} for value in values]
    return json.dumps({"key": "k", "siblings": versions}).encode()


@given(st.text(st.characters(exclude_categories=["Cs"]), min_size=1), VERSIONS)
def test_a_dumped_line_parses_to_the_same_key_and_versions(
    key: str, versions: list[bytes | None]
) -> None:
    result = GetResult(key.encode(), encode_object(stored_object(*versions)), cluster_id="c")
    line = msgspec.json.encode(record_document(result))
    assert parse_record(line) == (key, tuple(versions), (), ())


@pytest.mark.parametrize(
    ("values", "expires_ms"), [((b"\xff",), (5,)), ((b"a", None, b"b"), (None, None, 5))]
)
def test_an_expiring_record_has_the_usual_fields_and_its_older_form_still_loads(
    values: tuple[bytes | None, ...], expires_ms: tuple[int | None, ...]
) -> None:
    content = encode_object(stored_object(*values, expires_ms=expires_ms))
    document = record_document(GetResult(b"k", content, cluster_id="c"))
    [name] = document.keys() & {"value", "siblings"}
    older = {f"expiring_{name}" if field == name else field: document[field] for field in document}
    ignored: set[str] = set()
    for form in (document, older):
        assert parse_record(msgspec.json.encode(form), ignored) == ("k", values, expires_ms, ())
    assert not ignored


@pytest.mark.parametrize(
    "fields",
    [
        b'"expiring_value":"v"',
        b'"expiring_value":"v","value":"w","expires_ms":5',
        b'"expiring_siblings":[{"value":"v","expires_ms":5}],"siblings":[{"value":"w"}]',
    ],
)
def test_an_inconsistent_expiring_record_is_rejected(fields: bytes) -> None:
    with pytest.raises(InvalidRequestError, match="expiring_"):
        parse_record(b'{"key":"k",%b}' % fields)


def test_dump_has_the_documented_fields_and_round_trips_siblings(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects.update(
        a=stored_object(b"text"), b=stored_object(b"\xff"), c=stored_object(b"1", b"2", None)
    )
    store.objects["gone"] = stored_object(None)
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


def test_json_output_of_get_can_be_loaded(kvctl: Command, store: FakeClient) -> None:
    store.objects["k"] = stored_object(b"v")
    assert parse_record(kvctl("get", "k", "-o", "json").stdout) == ("k", (b"v",), (), ())


def test_load_pipelines_writes_and_preserves_per_key_order(
    kvctl: Command, store: FakeClient
) -> None:
    kvctl("load", "-w", "3", stdin=record_lines("k"))
    kvctl("load", "--in-flight", "7", stdin=b"")
    batches = [options for _, options in store.calls_to("batch")]
    assert batches == [
        {"in_flight": limit, "ordered": True, "raise_errors": False}
        for limit in (store.usual_in_flight, 7)
    ]
    ((_, options),) = store.calls_to("put")
    assert options["w"] == 3


def test_file_is_loaded_in_token_order_and_preserves_per_key_order(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    keys = [f"k{number % 100}" for number in range(200)]
    lines = b"".join(record_lines(key, value=str(number)) for number, key in enumerate(keys))
    file = tmp_path / "records.jsonl"
    file.write_bytes(lines)
    assert kvctl("load", str(file)).code == 0
    written = [(key, options["value"]) for key, options in store.calls_to("put")]
    expected = sorted(enumerate(keys), key=lambda pair: partition_of(pair[1].encode(), 2**20))
    assert written == [(key, b"%d" % number) for number, key in expected]

    store.calls.clear()
    assert kvctl("load", stdin=lines).code == 0  # A pipe may block, so it is not reordered.
    assert [key for key, _ in store.calls_to("put")] == keys


def test_load_reports_rejected_records_continues_and_exits_with_code_1(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    store.failures["down"] = UnavailableError("too few replicas.", hint="wait.")
    store.failures["big"] = InvalidRequestError("the value is too large.")
    large, many = siblings_line("a", "x" * (VALUE_BYTES_MAX + 1)), siblings_line(*"abcde")
    file = tmp_path / "records.jsonl"
    file.write_bytes(
        record_lines("a") + b"\nnonsense\n" + record_lines("down", "big") + b'{"key":"none"}\n'
        b'{"key":"both","value":"1","siblings":[{"value":"2"}]}\n'
        b'{"key":"bad","value":"!","enc":"base64"}\n' + large + b"\n" + many + b"\n"
        b'{"key":"z","value":"1","note":5,"found":true}'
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
    assert "unknown field 'note'" in lines[-1] and "found" not in lines[-1]
    assert store.objects.keys() == {"a", "z"}

    as_json = kvctl("load", "-o", "json", stdin=record_lines("a", "down"))
    expected = {"code": 3, "kind": "unavailable", "message": "too few replicas.", "hint": "wait."}
    assert as_json.error == {**expected, "line": 2, "key": "down"}
    assert as_json.document.items() >= {"loaded": 1, "refused": 1}.items()


def test_rejections_beyond_the_limit_are_counted_but_not_printed(
    kvctl: Command, store: FakeClient
) -> None:
    store.failures["k"] = IndeterminateError("nobody knows.")
    outcome = kvctl("load", "-o", "json", stdin=b"nonsense\n" * 100 + record_lines("k") * 100)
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
    file.write_bytes(record_lines(*keys) + b'{"key":"x"}\n{"key":"y"}\n')
    assert [line for line in kvctl("load", str(file)).stderr.splitlines() if "line" in line] == [
        "2 lines (51, 52): the record has no value (at key 'x')",
        "50 lines (1, 2, 3, 4, 5, ...): k1 is too large (at key 'k1')",
    ]


def test_indeterminate_write_exits_with_code_4(kvctl: Command, store: FakeClient) -> None:
    store.failures["k"] = IndeterminateError("nobody knows.")
    outcome = kvctl("load", stdin=record_lines("k"))
    assert outcome.code == 4
    assert "line 1: nobody knows. (at key 'k')" in outcome.stderr
    assert "1 may or may not have been stored" in outcome.stderr


def test_load_stops_when_the_cluster_becomes_unreachable(kvctl: Command, store: FakeClient) -> None:
    """In-flight writes are indeterminate, so the exit code is 4. The counts are still printed."""
    store.failures["e"] = ClusterUnreachableError("no node answers.")
    outcome = kvctl("load", stdin=record_lines(*"aef"))
    assert outcome.code == 5 and "error: no node answers." in outcome.stderr
    assert [key for key, _ in store.calls_to("put")] == ["a", "e"]
    store.failures.update(dict.fromkeys("bcd", IndeterminateError("no answer in time.")))
    outcome = kvctl("load", "-o", "json", stdin=record_lines(*"abcdef"))
    assert outcome.code == 4
    assert outcome.document.items() >= {"loaded": 1, "refused": 1, "indeterminate": 3}.items()
    assert outcome.stderr.count("no answer in time") == 1  # Once, not per record.
    assert "3 records may or may not have been stored" in outcome.stderr


def test_load_stops_when_nodes_stop_acknowledging_writes(kvctl: Command, store: FakeClient) -> None:
    """A load must stop when the nodes stop acknowledging writes.

    If it continued, each write to the paused nodes would wait for the full timeout, and a large
    file would take hours.
    """
    keys = [f"k{number}" for number in range(100)]
    store.failures.update(dict.fromkeys(keys[1:], IndeterminateError("no answer in time.")))
    outcome = kvctl("load", "--in-flight", "2", stdin=record_lines(*keys))
    assert outcome.code == 4
    assert "stopped acknowledging writes; 13 records may or may not have" in outcome.stderr
    assert len(store.calls_to("put")) == 14

    del store.failures["k9"]
    outcome = kvctl("load", "--in-flight", "2", stdin=record_lines(*keys[:20]))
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
def test_siblings_are_restored_by_an_overwrite_followed_by_blind_puts(
    refused: bytes, code: int, told: str, sent: list[bytes], kvctl: Command, store: FakeClient
) -> None:
    """No blind puts follow a failed overwrite, and a partial restore is reported."""
    store.rejected_values[refused] = UnavailableError("1 of W=2 replicas can be reached.")
    outcome = kvctl("load", stdin=siblings_line(*"abc"))
    assert outcome.code == code and told in outcome.stderr
    assert [options["value"] for _, options in store.calls_to("put")] == sent
    store.rejected_values.clear()
    store.calls.clear()
    assert kvctl("load", stdin=siblings_line(*"abc")).code == 0
    assert [options["blind"] for _, options in store.calls_to("put")] == [False, True, True]
    assert [sibling.value for sibling in store.get("k").siblings] == [b"a", b"b", b"c"]


def test_dump_can_sort_by_key(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "ab":
        store.put(key, key)
    results = list(store.scan())
    monkeypatch.setattr(store, "scan", lambda *_, **__: reversed(results))
    assert [line["key"] for line in kvctl("dump").lines] == ["b", "a"]
    assert [line["key"] for line in kvctl("dump", "--sort").lines] == ["a", "b"]


@pytest.mark.parametrize(
    "prefix", ["all.jsonl", "ALL.CSV", "all.jsonl.zst", "./all", "{tmp}/all", "a:*", "redis://x"]
)
def test_a_prefix_that_was_meant_as_something_else_fails_unless_a_key_has_it(
    prefix: str, kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    prefix = prefix.format(tmp=tmp_path)
    outcome = kvctl("dump", prefix, "--format", "csv")
    assert (outcome.code, outcome.stdout, "hint: " in outcome.stderr) == (2, b"", True)
    store.put(prefix, "v")
    outcome = kvctl("dump", prefix)
    assert (outcome.code, [line["key"] for line in outcome.lines]) == (0, [prefix])


@pytest.mark.parametrize("prefix", ["", "user:", "/services/web", "/tmp/", "example.com"])
def test_an_ordinary_prefix_may_match_nothing(
    prefix: str, kvctl: Command, store: FakeClient
) -> None:
    assert kvctl("dump", prefix, "-q", "--format", "csv") == (0, b"key,value,enc\n", "")


def test_a_w_above_n_is_a_usage_error_before_any_record(kvctl: Command, store: FakeClient) -> None:
    assert kvctl("load", "-w", "9", stdin=record_lines("k")).code == 2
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
def test_truncated_array_loads_complete_records_and_reports_one_error(
    kvctl: Command, store: FakeClient, text: str, told: str
) -> None:
    outcome = kvctl("load", stdin=text.encode().replace(b"R", record_lines("k").strip()))
    assert outcome.code == 1 and outcome.stderr.startswith(told)
    assert "1 rejected" in outcome.stderr and len(store.calls_to("put")) == text.count("R")


def test_a_file_that_cannot_be_read_is_a_usage_error(kvctl: Command) -> None:
    assert kvctl("load", "absent.jsonl").code == 2


def test_loading_a_directory_suggests_a_restore(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    outcome = kvctl("load", str(tmp_path))
    assert outcome.code == 2 and "`kvctl restore DIR`" in outcome.stderr


def test_read_lines_keeps_line_numbers_and_skips_oversized_lines(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(jsonl, "LINE_BYTES_MAX", 10)
    text = b"1234567890\n\n" + b"x" * 35 + b"\nlast"
    assert list(read_lines(io.BytesIO(text))) == [(1, b"1234567890\n"), (3, None), (4, b"last")]


@pytest.mark.parametrize("indent", [None, 2])
def test_an_oversized_map_is_one_error_and_stores_nothing(
    indent: int | None, kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(jsonl, "LINE_BYTES_MAX", 200)
    members = {f"k{number}": {"key": "inner", "value": "v"} for number in range(50)}
    outcome = kvctl("load", "-o", "json", stdin=json.dumps(members, indent=indent).encode())
    assert (outcome.code, outcome.document["refused"], store.objects) == (1, 1, {})
    assert "MiB" in outcome.error["message"] and "JSON Lines" in outcome.error["hint"]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("nosuch", "nosuch does not exist"),
        ("nosuch.zip", "nosuch.zip does not exist"),
        ("monday.zip", "extract the archive"),
        ("monday.tar.gz", "extract the archive"),
        ("extracted", "`kvctl restore extracted/monday`"),
        ("extracted/monday", "too large"),
    ],
)
def test_restore_says_why_a_path_is_not_a_backup(
    path: str,
    expected: str,
    kvctl: Command,
    store: FakeClient,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("monday.zip").touch()
    Path("monday.tar.gz").touch()
    Path("extracted/monday").mkdir(parents=True)
    with Path("extracted/monday/backup.json").open("wb") as manifest:
        manifest.truncate(10 * 2**20)
    outcome = kvctl("restore", path)
    assert outcome.code == 2
    assert expected in outcome.stderr
