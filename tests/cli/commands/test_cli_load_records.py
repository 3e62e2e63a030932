"""Tests of loading each kind of record into simulated nodes."""

import json
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import create_autospec

import pytest

from kvctl.client.batch import Batch
from kvctl.errors import ClusterUnreachableError
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.writes import record_queue
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl_node.causality.dvvset import ValueType
from tests.cli.cli_run import Command, CommandResult
from tests.support.simulated_store import CONFIG, SimulatedStore

COUNTER = {"type": "counter", "total": 7}
SET = {"type": "set", "elements": ["a", "b"]}
SIBLINGS = {"siblings": [{"value": "a"}, {"deleted": True}, {"value": "b"}]}


def load(kvctl: Command, *options: str, **records: dict[str, object]) -> CommandResult:
    """Load one record for each keyword, whose name without trailing underscores is the key."""
    lines = [json.dumps({"key": key.rstrip("_"), **fields}) for key, fields in records.items()]
    return kvctl("load", *options, "-o", "json", stdin="\n".join(lines).encode())


def counts(result: CommandResult) -> dict[str, int]:
    names = ("loaded", "refused", "indeterminate", "expired")
    return {name: result.document[name] for name in names if result.document[name]}


def rejections(result: CommandResult) -> list[tuple[int, str]]:
    errors = [json.loads(line)["error"] for line in result.stderr.splitlines() if line[0] == "{"]
    return sorted((error["line"], error["key"]) for error in errors)


def test_a_dump_reproduces_every_kind_of_record_over_other_contents(
    kvctl: Command, simulated: SimulatedStore, tmp_path: Path
) -> None:
    client = simulated.client
    client.put("expiring", "v", ttl_s=1000)
    client.put("gone1", "v", ttl_s=5)
    client.put("gone2", "v", ttl_s=5)
    client.increment("hits", 7, ttl_s=1000)
    client.set_add("tags", "a", "b")
    simulated.write_siblings("cart", b"eggs", None, b"milk")
    file = tmp_path / "dump.jsonl"
    file.write_bytes(kvctl("dump").stdout)

    def contents() -> dict[str, set[object]]:
        return {
            result.text: {
                (item.type, item.elements or item.value, item.expires_ms)
                for item in result.siblings
            }
            for result in client.scan()
            if not result.text.startswith("gone")
        }

    before = contents()
    client.increment("hits", 100)
    client.set_add("tags", "c")
    client.put("cart", "resolved")
    client.put("expiring", "forever")
    simulated.nodes.run_for(6)
    result = kvctl("load", str(file), "-o", "json")
    assert (result.code, counts(result)) == (0, {"loaded": 4, "expired": 2})
    assert contents() == before
    assert simulated.stored_keys() == sorted(before)


@pytest.mark.parametrize("in_flight", ["1", "10"])
def test_the_last_record_of_a_key_wins_whatever_its_type(
    kvctl: Command, simulated: SimulatedStore, in_flight: str
) -> None:
    value = {"value": "v"}
    result = load(kvctl, "--in-flight", in_flight, a=COUNTER, a_=value, b=value, b_=SET)
    assert (counts(result), result.document["replaced"]) == ({"loaded": 4}, 2)
    assert (simulated.client.get("a").type, simulated.values("a")) == ("value", [b"v"])
    assert sorted(simulated.client.get("b").elements) == [b"a", b"b"]


def test_every_kind_of_record_is_written_with_the_requested_quorum(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    records = {"a": COUNTER, "b": SET, "c": SIBLINGS, "d": {"siblings": [{"deleted": True}]}}
    writes = []
    deliver = simulated.nodes.deliver_requests

    def record_writes(via: str, routing_id: bytes, requests: list[object]) -> None:
        writes.extend(request for request in requests if hasattr(request, "w"))
        deliver(via, routing_id, requests)

    simulated.nodes.deliver_requests = record_writes
    assert counts(load(kvctl, "-w", "3", **records)) == {"loaded": 4}
    assert {(write.key, write.w) for write in writes} == {(key.encode(), 3) for key in records}


def test_records_that_a_key_cannot_hold_are_rejected_with_their_lines(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    long_key = "k" * (CONFIG.limits.key_bytes_max + 1)
    too_many = [{"value": str(number)} for number in range(CONFIG.limits.siblings_max + 1)]
    too_large = [{"value": "a"}, {"value": "b" * (CONFIG.limits.value_bytes_max + 1)}]
    records = {
        "lock1": COUNTER,
        "lock2": SET,
        "lock3": SIBLINGS,
        long_key: COUNTER,
        "many": {"siblings": too_many},
        "large": {"siblings": too_large},
    }
    result = load(kvctl, **records)
    assert (result.code, counts(result)) == (1, {"loaded": 1, "refused": 5})
    assert rejections(result) == list(enumerate(records, 1))[1:]
    assert (simulated.stored_keys(), simulated.values("lock1")) == (["lock1"], [b"7"])
    assert "1 counter" in result.stderr


@pytest.mark.parametrize("stopped", [["n3"], ["n2", "n3"]], ids=["write", "read"])
def test_a_typed_record_without_a_quorum_is_rejected(
    kvctl: Command, simulated: SimulatedStore, stopped: list[str]
) -> None:
    simulated.stop(*stopped)
    result = load(kvctl, "-w", "3", hits=COUNTER, cart=SIBLINGS)
    assert (result.code, counts(result)) == (1, {"refused": 2})
    assert rejections(result) == [(1, "hits"), (2, "cart")]


@pytest.mark.parametrize(("in_flight", "bytes_max"), [(2, 100), (100, 5)])
def test_only_a_bounded_amount_of_typed_records_waits_to_be_written(
    simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch, in_flight: int, bytes_max: int
) -> None:
    monkeypatch.setattr(record_queue, "BYTES_MAX", bytes_max)
    restore, written = create_autospec(Batch.restore, side_effect=Batch.restore), []
    monkeypatch.setattr(Batch, "restore", restore)
    counters = [LoadedRecord(key, (b"123",), (), (ValueType.COUNTER,)) for key in "abcde"]
    entries = [InputEntry(1, 0, record) for record in counters]
    Loader(LoadTally(), in_flight=in_flight).load(
        simulated.client, entries, lambda _: written.append(restore.call_count)
    )
    assert (written, restore.call_count) == ([0, 2, 2, 4, 4], 5)


@pytest.mark.parametrize("is_input_idle", [False, True])
def test_an_interrupted_load_finishes_its_writes_and_reads_no_further(
    simulated: SimulatedStore, is_input_idle: bool
) -> None:
    loading = Loader(LoadTally(), in_flight=10)

    def entries() -> Iterator[InputEntry]:
        yield InputEntry(1, 0, LoadedRecord("a", (b"1",), (), (ValueType.COUNTER,)))
        loading.on_idle()
        assert loading.tally.loaded == 1, "a pause in the input must not hold back a record"
        yield InputEntry(2, 0, LoadedRecord("b", (b"v",)))
        assert (loading.interrupt(), loading.interrupt()) == (True, False)
        if is_input_idle:
            loading.on_idle()
            pytest.fail("the load waits for more input")
        yield InputEntry(3, 0, LoadedRecord("c", (b"v",)))
        pytest.fail("the load reads more input")

    assert not loading.interrupt()
    with pytest.raises(KeyboardInterrupt):
        loading.load(simulated.client, entries(), lambda _: None)
    assert (loading.tally.loaded, loading.tally.indeterminate, simulated.stored_keys()) == (
        2,
        0,
        ["a", "b"],
    )


def test_a_load_does_not_wait_for_more_input_once_the_cluster_is_unreachable(
    simulated: SimulatedStore,
) -> None:
    loading = Loader(LoadTally(), in_flight=10)

    def entries() -> Iterator[InputEntry]:
        simulated.stop(*CONFIG.names)
        yield InputEntry(1, 0, LoadedRecord("a", (b"v",)))
        loading.on_idle()
        pytest.fail("the load waits for more input")

    with pytest.raises(ClusterUnreachableError):
        loading.load(simulated.client, entries(), lambda _: None)


def test_only_a_restore_that_replaces_data_needs_a_named_cluster(
    kvctl: Command, simulated: SimulatedStore, tmp_path: Path
) -> None:
    saved = str(tmp_path / "saved")
    assert kvctl("backup", saved).code == 0
    assert kvctl("restore", saved).code == 0
    simulated.client.put("k", "v")
    refused = kvctl("restore", saved, "--replace")
    assert (refused.code, simulated.stored_keys()) == (2, ["k"])
    assert f"`kvctl -c demo restore {saved} --replace`" in refused.stderr
    assert kvctl("-c", "demo", "restore", saved, "--replace").code == 0
    assert simulated.stored_keys() == []


def test_backup_and_restore_report_their_counts(
    kvctl: Command, simulated: SimulatedStore, tmp_path: Path
) -> None:
    saved = tmp_path / "saved"
    simulated.write_siblings("cart", b"eggs", b"milk")
    simulated.client.increment("hits", 7, ttl_s=1000)
    document = kvctl("backup", str(saved), "-o", "json").document
    size = (saved / "records.jsonl.gz").stat().st_size
    assert (document["keys"], document["siblings"], document["bytes"]) == (2, 1, size)
    assert json.loads((saved / "backup.json").read_bytes())["cluster"] == CONFIG.name
    assert kvctl("backup", str(tmp_path / "b")).text.split()[:3] == [str(tmp_path / "b"), "2", "1"]

    simulated.client.increment("hits")
    simulated.client.put("extra", "v")
    result = kvctl("-c", "demo", "restore", str(saved), "--replace", "-o", "json")
    assert (result.code, counts(result)) == (0, {"loaded": 2})
    assert result.document["deleted"] == 1
    assert simulated.client.increment("hits").total == 8

    with simulated.racing("batch", lambda: simulated.stop("n2", "n3")):
        result = kvctl("-c", "demo", "restore", str(saved), "--replace", "-o", "json")
    assert (result.code, counts(result)) == (1, {"refused": 2})
    assert sorted(key for _, key in rejections(result)) == ["cart", "hits"]


@pytest.mark.ci
def test_a_record_that_does_not_fit_its_key_leaves_the_stored_value(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    limits = CONFIG.limits
    count = limits.record_bytes_max // limits.value_bytes_max + 1
    siblings = [{"value": str(number) * limits.value_bytes_max} for number in range(count)]
    subtotals = [{"total": 3, "expires_ms": simulated.nodes.wall_ms + 60_000}, {"total": 4}]
    records = {"large": {"siblings": siblings}, "lock": {**COUNTER, "by_expiry": subtotals}}
    for key in records:
        simulated.client.put(key, "old")
    result = load(kvctl, other=records["lock"], **records)
    assert (result.code, counts(result)) == (1, {"loaded": 1, "refused": 2})
    assert [simulated.values(key) for key in records] == [[b"old"], [b"old"]]


def warnings(result: CommandResult) -> list[str]:
    return [line for line in result.stderr.splitlines() if line.startswith("warning:")]


@pytest.mark.parametrize("options", [(), ("-q", "--format", "dump")])
def test_a_value_that_was_added_to_a_counter_or_a_set_is_rejected(
    kvctl: Command, simulated: SimulatedStore, options: tuple[str, ...]
) -> None:
    simulated.client.increment("hits", 7)
    edited = {"hits": COUNTER | {"value": 1}, "tags": SET | {"value": 1}}
    result = load(kvctl, *options, **edited)
    assert (result.code, counts(result)) == (1, {"refused": 2})
    assert (simulated.stored_keys(), simulated.values("hits")) == (["hits"], [b"7"])
    assert "`--value value`" in result.stderr
    assert load(kvctl, "--value", "value", **edited).code == 0
    assert simulated.values("hits") == [b"1"]


def test_a_record_that_discards_no_counter_or_set_has_only_unknown_fields(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    converted, order = {"type": "counter", "value": 7}, {"type": "order", "total": 7, "value": "v"}
    result = load(kvctl, hits=COUNTER, converted=converted, order=order)
    assert ["unknown field" in warning for warning in warnings(result)] == [True, True]


@pytest.mark.parametrize("dumped", [SIBLINGS, {"expiring_value": "5", "expires_ms": 4 * 10**12}])
def test_a_value_that_was_added_to_siblings_or_an_expiring_value_is_rejected(
    kvctl: Command, simulated: SimulatedStore, dumped: dict[str, object]
) -> None:
    result = load(kvctl, k=dumped | {"value": 1})
    assert (result.code, counts(result)) == (1, {"refused": 1})
    assert "select(.value)" in result.stderr
