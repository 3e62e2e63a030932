"""Tests for exporting and importing counters, sets and linearizable keys, on real nodes."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from tests.cli.cli_run import Command

LATER_MS = 4_000_000_000_000


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, linearizable=["lin:"]) as running:
        yield running


@pytest.fixture
def client(cluster: Cluster) -> Iterator[Client]:
    with cluster.client() as connected:
        for result in list(connected.scan()):
            connected.delete(result.key, w=3)
        yield connected


@pytest.fixture
def run(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    return Command(monkeypatch)


def write_records(directory: Path, *records: dict[str, object]) -> str:
    path = directory / "records.jsonl"
    path.write_text("".join(json.dumps(record) + "\n" for record in records))
    return str(path)


def counter(key: str, total: int) -> dict[str, object]:
    return {"key": key, "type": "counter", "total": total}


def fill(client: Client) -> None:
    client.increment("hits", 50, via="n1")
    client.increment("hits", -8, via="n2")
    client.increment("timed", 2**63 - 1, expires_ms=LATER_MS)
    client.set_add("tags", "=red", "", "a,b\n")
    client.set_add("binary", b"\xff", "text", expires_ms=LATER_MS)
    client.put("lin:lock", "alice", expires_ms=LATER_MS)
    client.increment("mixed", 3)
    client.put("mixed", "plain", blind=True)


def contents(client: Client) -> dict[str, set[object]]:
    return {
        result.text: {(v.type, v.elements or v.value, v.expires_ms) for v in result.siblings}
        for result in client.scan(r=3)
    }


@pytest.mark.sample(every=3)
@pytest.mark.parametrize(
    "export",
    [("dump",), ("dump", "--format", "csv"), ("scan", "-o", "jsonl"), ("backup",)],
    ids=" ".join,
)
def test_importing_twice_restores_each_type_and_value(
    client: Client, run: Command, tmp_path: Path, export: tuple[str, ...]
) -> None:
    fill(client)
    before, path = contents(client), tmp_path / "export"
    assert len(before["mixed"]) == 2
    if export == ("backup",):
        assert run("backup", str(path)).code == 0
        command = ("restore", str(path), "--replace")
    else:
        path.write_bytes(run(*export).stdout)
        command = ("load", str(path))
    for _ in range(2):
        client.increment("hits", 1000, via="n3")
        client.set_add("tags", "extra")
        client.put("lin:lock", "bob")
        for key in ("timed", "binary", "mixed"):
            client.delete(key)
        for _ in range(2):
            outcome = run(*command)
            assert (outcome.code, "warning" in outcome.stderr) == (0, False), outcome.stderr
            assert contents(client) == before
    assert client.increment("hits").total == 43


def test_the_last_record_for_a_key_wins_across_types(
    client: Client, run: Command, tmp_path: Path
) -> None:
    records = [counter("a", 1), {"key": "a", "value": "x"}, {"key": "b", "value": "x"}]
    records += [counter("b", 2), counter("c", 3), counter("c", 4)]
    assert run("load", write_records(tmp_path, *records), "-w", "all").code == 0
    assert contents(client) == {
        "a": {("value", b"x", None)},
        "b": {("counter", b"2", None)},
        "c": {("counter", b"4", None)},
    }


def test_a_linearizable_key_takes_a_total_but_no_set_or_siblings(
    client: Client, run: Command, tmp_path: Path
) -> None:
    client.put("lin:torn", "kept")
    file = write_records(
        tmp_path,
        counter("lin:hits", 7),
        {"key": "lin:tags", "type": "set", "elements": ["a"]},
        {"key": "lin:torn", "siblings": [{"value": "a"}, {"value": "b"}]},
    )
    outcome = run("load", file)
    assert outcome.code == 1
    assert "1 counter converted" in outcome.stderr
    assert "2 rejected" in outcome.stderr
    assert client.increment("lin:hits").total == 8
    assert client.get("lin:torn").value == b"kept"
    assert not client.get("lin:tags").found


@pytest.mark.ci
def test_a_backup_converts_between_plain_and_linearizable_keys(
    cluster: Cluster, client: Client, tmp_path: Path
) -> None:
    client.put("lin:lock", "alice", expires_ms=LATER_MS)
    client.put("other", "value")
    client.increment("other:hits", 5)
    cluster.backup(tmp_path / "first")
    with Cluster(nodes=1, linearizable=["other"]) as opposite, opposite.client() as copy:
        copy.put("other:extra", "deleted by the restore")
        opposite.restore(tmp_path / "first", replace=True)
        lock = copy.get("lin:lock")
        assert (lock.value, lock.revision, lock.siblings[0].expires_ms) == (
            b"alice",
            None,
            LATER_MS,
        )
        assert not copy.get("other:extra").found
        revision = copy.get("other").revision
        opposite.restore(tmp_path / "first", replace=True)
        copy.put("other", "changed", if_revision=revision)
        assert copy.increment("other:hits").total == 6
        copy.put("lin:lock", "bob")
        opposite.backup(tmp_path / "second")
    cluster.restore(tmp_path / "second", replace=True)
    values = {result.text: result.values for result in client.scan()}
    assert values == {"lin:lock": (b"bob",), "other": (b"changed",), "other:hits": (b"6",)}
