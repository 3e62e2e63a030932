"""Tests of the client's backup and restore code against simulated clusters."""

from contextlib import ExitStack

import msgspec
import pytest

from kvctl.client.client import request_cluster_time
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.transfer import backup
from kvctl.transfer.backup import read_manifest, write_backup
from kvctl.transfer.formats import jsonl
from kvctl.transfer.restore import Restorer
from kvctl.transfer.writes.bulk_delete import delete_scanned
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaPutAck
from tests.scenarios.linearizable.helpers import PaxosCluster


@pytest.fixture
def up():
    """A function that starts a cluster, and returns it with a client."""

    def start(linearizable=("lock",), **options):
        cluster = PaxosCluster(linearizable=linearizable, **options)
        driver = stack.enter_context(Driver(cluster, 0))
        return cluster, driver.client("user")

    with ExitStack() as stack:
        yield start


def restore(client, directory, *, replace=True):
    """Return the nonzero counts of a restore, and its rejections as (line, key) pairs."""
    rejections, sizes = [], []
    restorer = Restorer(client, lambda line, key, _: rejections.append((line, key)))
    deleted = restorer.restore(directory, replace=replace, on_line=sizes.append)
    assert len(sizes) == read_manifest(directory).keys
    counts = restorer.tally.counts() | {"deleted": deleted, "converted": restorer.tally.converted}
    return {name: count for name, count in counts.items() if count}, rejections


def contents(client):
    return {
        result.text: sorted(
            (sorted(item.elements) if item.type == "set" else item.value, item.expires_ms)
            for item in result.siblings
        )
        for result in client.scan(r="all")
    }


def create_set_concurrently(cluster, client, key, **expiry_by_element):
    cluster.isolate(["n1"])
    cluster.run_for(6)
    for via, (element, expires_ms) in zip(("n1", "n2"), expiry_by_element.items(), strict=True):
        client.set_add(key, element, expires_ms=expires_ms, via=via, w=1)
    cluster.heal()
    cluster.run_for(3)


def test_restore_reproduces_every_kind_of_key_and_then_has_nothing_to_write(up, tmp_path):
    cluster, client = up()
    later_ms = cluster.wall_ms + 60_000
    client.put("plain", "v")
    for value in ("a", "b"):
        client.put("conflict", value, blind=True)
    client.put("lock", "held", expires_ms=later_ms)
    client.increment("counter", 7)
    client.set_add("set", "x", "y")
    before = contents(client)
    report = write_backup(client, "shop", tmp_path, r=3)
    manifest = read_manifest(tmp_path)
    assert (manifest.cluster, manifest.keys, manifest.siblings) == ("shop", 5, 1)
    size = (tmp_path / backup.RECORDS_FILE).stat().st_size
    assert msgspec.structs.astuple(report)[:4] == (str(tmp_path), 5, 1, size)

    client.delete("plain")
    client.put("conflict", "resolved")
    client.put("lock", "held")
    client.increment("counter", 1)
    client.set_remove("set", "x")
    client.put("extra", "v")
    assert restore(client, tmp_path) == ({"loaded": 5, "deleted": 1}, [])
    assert contents(client) == before

    cluster, client = up()
    assert restore(client, tmp_path) == ({"loaded": 5}, [])
    assert contents(client) == before
    disk = cluster.hosts["n1"].storage.image().records
    assert restore(client, tmp_path) == ({"loaded": 5}, [])
    assert cluster.hosts["n1"].storage.image().records == disk


def test_restore_without_replace_needs_an_empty_cluster(up, tmp_path):
    _, client = up()
    client.put("k", "saved")
    write_backup(client, "shop", tmp_path, r=3)
    client.put("k", "newer")
    with pytest.raises(InvalidRequestError):
        restore(client, tmp_path, replace=False)
    assert client.get("k").value == b"newer"

    client.delete("k")
    restorer = Restorer(client, pytest.fail)
    assert restorer.restore(tmp_path, replace=False, on_line=lambda _: client.put("new", "v")) == 0
    assert contents(client) == {"k": [(b"saved", None)], "new": [(b"v", None)]}


def test_restore_drops_only_the_versions_that_have_expired_since(up, tmp_path):
    cluster, client = up()
    soon_ms, later_ms = cluster.wall_ms + 12_000, cluster.wall_ms + 60_000
    for key in ("gone", "also gone", "partly"):
        client.put(key, "short", expires_ms=soon_ms)
    client.put("partly", "long", blind=True, expires_ms=later_ms)
    create_set_concurrently(cluster, client, "set", short=soon_ms, long=later_ms)
    write_backup(client, "shop", tmp_path, r=3)
    cluster.run_for(4)
    client.put("gone", "newer")
    client.put("partly", "newer")
    client.delete("set")
    assert restore(client, tmp_path) == ({"loaded": 2, "expired": 2, "deleted": 1}, [])
    assert contents(client) == {"partly": [(b"long", later_ms)], "set": [([b"long"], later_ms)]}


def test_linearizable_key_takes_a_counter_but_a_rejected_key_prevents_all_deletes(up, tmp_path):
    _, source = up(linearizable=())
    source.increment("lock/counter", 7)
    source.put("lock/value", "v")
    source.increment("counter", 1)
    for value in ("a", "b"):
        source.put("lock/conflict", value, blind=True)
    line = 1 + list(contents(source)).index("lock/conflict")
    write_backup(source, "shop", tmp_path, r=3)
    _, client = up()
    client.put("extra", "v")
    client.put("lock/value", "other")
    client.put("lock/conflict", "a")
    counts, rejections = restore(client, tmp_path)
    assert counts == {"loaded": 3, "converted": 1, "refused": 1}
    assert rejections == [(line, "lock/conflict")]
    found = [client.get(key).value for key in ("lock/counter", "lock/value", "extra")]
    assert found == [b"7", b"v", b"v"]

    revision = client.get("lock/counter").revision
    client.delete("lock/value")
    restore(client, tmp_path)
    assert client.get("lock/counter").revision == revision
    assert client.get("lock/value").value == b"v"


def test_set_is_not_restored_to_a_linearizable_key(up, tmp_path):
    _, source = up(linearizable=())
    source.set_add("lock/set", "only")
    write_backup(source, "shop", tmp_path, r=3)
    _, client = up()
    assert restore(client, tmp_path) == ({"refused": 1}, [(1, "lock/set")])
    assert not client.get("lock/set").found


def test_line_that_is_too_long_is_rejected_and_the_others_are_restored(up, tmp_path, monkeypatch):
    _, source = up()
    for key in "abc":
        source.put(key, "v")
    first, *others = contents(source)
    source.put(first, "v" * 1000)
    write_backup(source, "shop", tmp_path, r=3)
    monkeypatch.setattr(jsonl, "LINE_BYTES_MAX", 500)
    _, client = up()
    assert restore(client, tmp_path) == ({"loaded": 2, "refused": 1}, [(1, "")])
    assert list(contents(client)) == others


def test_restore_with_an_unknown_outcome_deletes_nothing(up, tmp_path):
    cluster, client = up()
    client.put("k", "saved")
    write_backup(client, "shop", tmp_path, r=3)
    client.put("k", "newer", w=3)
    client.put("extra", "v", w=3)
    cluster.tap = lambda _, __, message: not isinstance(message, ReplicaPutAck)
    assert restore(client, tmp_path) == ({"indeterminate": 1}, [(1, "k")])
    assert client.get("extra").found


def test_backup_fails_rather_than_omit_a_write_on_an_unreachable_node(up, tmp_path):
    cluster, client = up(quorum=QuorumConfig(3, 1, 1, "strict"))
    cluster.isolate(["n3"])
    assert isinstance(cluster.put("n3", "k", "only on n3", kind=PutKind.BLIND), PutDone)
    cluster.kill("n3")
    cluster.run_for(0.1)
    with pytest.raises(UnavailableError):
        write_backup(client, "shop", tmp_path, r=1)
    with pytest.raises(UnavailableError):
        write_backup(client, "shop", tmp_path, r=3, complete=False)
    assert not list(tmp_path.iterdir())
    assert write_backup(client, "shop", tmp_path, r=1, complete=False).keys == 0


@pytest.mark.parametrize(
    ("r", "w", "expected"), [(1, 1, 3), (1, 2, 2), (1, 3, 1), (2, 3, 2), (3, 2, 3)]
)
def test_backup_reads_enough_replicas_to_overlap_every_write(r, w, expected):
    assert backup.overlapping_read_quorum(QuorumConfig(3, r, w)) == expected


@pytest.mark.parametrize("number", range(1, backup.FORMAT + 1))
def test_backup_has_the_current_format_and_any_earlier_one_is_read(up, tmp_path, number):
    client = up()[1]
    client.put("plain", "v")
    write_backup(client, "shop", tmp_path, r=3)
    assert read_manifest(tmp_path).format == backup.FORMAT
    manifest = msgspec.structs.replace(read_manifest(tmp_path), format=number)
    (tmp_path / backup.MANIFEST_FILE).write_bytes(msgspec.json.encode(manifest))
    assert read_manifest(tmp_path) == manifest


@pytest.mark.parametrize(
    ("change", "problem"), [({"format": backup.FORMAT + 1}, "newer"), ({"sha256": ""}, "checksum")]
)
def test_backup_that_is_newer_or_corrupt_is_rejected(up, tmp_path, change, problem):
    write_backup(up()[1], "shop", tmp_path, r=3)
    manifest = msgspec.structs.replace(read_manifest(tmp_path), **change)
    (tmp_path / backup.MANIFEST_FILE).write_bytes(msgspec.json.encode(manifest))
    with pytest.raises(InvalidRequestError, match=problem):
        read_manifest(tmp_path)


@pytest.mark.parametrize("manifest", [None, b"{"])
def test_backup_without_a_readable_manifest_is_rejected(tmp_path, manifest):
    if manifest:
        (tmp_path / backup.MANIFEST_FILE).write_bytes(manifest)
    with pytest.raises(InvalidRequestError, match="corrupt" if manifest else "complete"):
        read_manifest(tmp_path)


def test_a_request_for_the_cluster_time_is_not_remembered(up):
    _, client = up()
    client.remember(10)
    client.put("k", "v")
    assert request_cluster_time(client).result()
    assert [pending.key for pending in client.remembered] == [b"k"]


@pytest.mark.parametrize(("limit", "size"), [("PREFETCH_KEYS", 2), ("BYTES_MAX", 1)])
def test_reads_run_a_bounded_distance_ahead_of_the_writes(up, tmp_path, monkeypatch, limit, size):
    _, client = up()
    for number in range(8):
        client.put(f"k{number}", "saved")
    saved = contents(client)
    write_backup(client, "shop", tmp_path, r=2)
    for number in range(1, 8):
        client.put(f"k{number}", "changed")
    monkeypatch.setattr(f"kvctl.transfer.restore.{limit}", size)
    client.remember(100)
    assert restore(client, tmp_path) == ({"loaded": 8}, [])
    kinds = [type(pending.request) for pending in client.remembered]
    assert kinds[: kinds.index(ClientPut)].count(ClientGet) <= 4
    assert kinds.count(ClientPut) == 7
    assert contents(client) == saved


@pytest.mark.ci
def test_deleting_scanned_keys_fails_if_any_delete_does(up):
    cluster, client = up()
    client.put("k", "v", w=3)
    results = list(client.scan())
    cluster.kill("n3")
    cluster.run_for(6)
    with pytest.raises(UnavailableError):
        delete_scanned(client, results, w=3)
    assert delete_scanned(client, results, w=2) == 1
    assert not client.get("k").found


def test_an_expired_record_is_skipped_even_if_its_key_cannot_be_read(up, tmp_path):
    cluster, client = up()
    client.put("brief", "old", ttl_s=1)
    client.put("lasting", "old", ttl_s=600)
    write_backup(client, "shop", tmp_path, r=3)
    for name in cluster.running()[1:]:
        cluster.kill(name)
    cluster.run_for(10)
    counts, rejections = restore(client, tmp_path)
    assert (counts, [key for _, key in rejections]) == ({"expired": 1, "refused": 1}, ["lasting"])
