"""A scan reads each token range on the side of a network partition that can serve it."""

import random
from contextlib import suppress

import msgspec
import pytest

from kvctl.client import scans
from kvctl.client.scans import ScanGaps
from kvctl.extensions.simulated_cluster.client import SimulatedClient
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl_node.coordinator import scan as scan_coordinator
from kvctl_node.coordinator.scan_relay import Relay, fit_entries
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.client_messages import ClientScan, Failed, FailureCause, ScanDone
from kvctl_node.protocol.link_fault import CLIENT
from kvctl_node.protocol.peer_messages import ScanEntry
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.requests.test_late_peers import LateCluster
from tests.scenarios.requests.test_primary_preference import DETECTION_S
from tests.support.held_change import hold_change

pytestmark = pytest.mark.slow

KEYS = sorted(b"k%d" % number for number in range(60))
MINORITY, MAJORITY = ("n1", "n2"), ("n3", "n4", "n5")


class ScanCluster(LateCluster):
    """A cluster whose replicas all have `KEYS`, and a record of the scans that arrive."""

    def __init__(self, nodes=5, **options):
        super().__init__(nodes, **options)
        with self.client.batch() as batch:
            batch.put_all(dict.fromkeys(KEYS, b"old"), w="all")
        self.scans: list[str] = []
        self.driver.links.on_request = self._on_request

    def _on_request(self, _client, node, request):
        if isinstance(request, ClientScan):
            self.scans.append(node)

    def split(self, *sides):
        for side in sides:
            self.isolate(side)
        self.run_for(DETECTION_S)

    def scanned(self, **options):
        """Return the values of each key, as a new client scans them."""
        with self.driver.client("scanner") as client:
            results = list(client.scan(**options))
        assert len({result.key for result in results}) == len(results)
        return {result.key: {*result.values} for result in results}


def test_page_takes_one_request_for_each_side_and_counts_as_no_failure():
    cluster = ScanCluster()
    cluster.split(MINORITY)
    for _ in range(8):
        cluster.scans.clear()
        assert sorted(cluster.scanned()) == KEYS
        assert sorted(node in MINORITY for node in cluster.scans) == [False, True]
    assert cluster.failed_attempts() == 0


def test_scan_succeeds_before_the_nodes_have_noticed_the_partition():
    cluster = ScanCluster()
    cluster.isolate(MINORITY)
    assert sorted(cluster.scanned()) == KEYS


def test_partial_scan_and_page_of_a_batch_have_every_key():
    cluster, gaps = ScanCluster(), ScanGaps()
    cluster.split(MINORITY)
    assert (sorted(cluster.scanned(gaps=gaps)), bool(gaps)) == (KEYS, False)
    with cluster.client.batch() as batch:
        page = batch.scan((0, b""), limit=100)
    assert sorted(key for key, _ in page.result().entries) == KEYS


def test_simulated_client_lists_every_key():
    cluster = ScanCluster()
    cluster.split(MINORITY)
    assert sorted(SimulatedClient(cluster).keys("")) == KEYS


def test_scan_fails_with_via_or_if_the_client_is_cut_off_from_one_side():
    cluster = ScanCluster()
    cluster.split(MINORITY)
    with pytest.raises(UnavailableError, match="read quorum not met"):
        cluster.scanned(via="n3")
    for node in MINORITY:
        cluster.driver.links.faults[CLIENT, node] = StreamFault(drop=True)
    with pytest.raises(UnavailableError, match="read quorum not met"):
        list(cluster.client.scan())


def test_replica_that_is_read_twice_counts_once():
    cluster = ScanCluster()
    cluster.split(MINORITY)
    first = cluster.scan("n3", relay=b"")
    assert first.silent == MINORITY
    again = cluster.scan("n4", relay=first.relay)
    assert (again.cause, again.relay) == (FailureCause.SCAN_WITHOUT_QUORUM, b"")
    assert type(cluster.scan("n1", relay=first.relay)) is ScanDone


def test_dead_nodes_get_no_relay():
    cluster = ScanCluster()
    for node in MINORITY:
        cluster.kill(node)
    cluster.run_for(DETECTION_S)
    assert cluster.scan("n3", relay=b"").relay == b""


def test_relay_from_another_partition_map_does_not_count():
    cluster = ScanCluster()
    cluster.split(MINORITY)
    relay = msgspec.msgpack.decode(cluster.scan("n3", relay=b"").relay, type=Relay)
    other = msgspec.msgpack.encode(msgspec.structs.replace(relay, ring_hash=b"other"))
    failed = cluster.scan("n1", relay=other)
    assert (type(failed), failed.relay) == (Failed, b"")


@pytest.mark.parametrize(
    "relay",
    [b"\xc1", msgspec.msgpack.encode(Relay(entries=[ScanEntry(0, b"k", b"\xc1", b"")]))],
    ids=["encoding", "record"],
)
def test_malformed_relay_is_invalid(relay):
    assert ScanCluster().scan("n1", relay=relay).kind == FailureKind.INVALID


def test_relay_ends_after_all_copies_of_the_key_that_fills_it():
    first, copy, second = (
        ScanEntry(0, key, fill * 100, b"")
        for key, fill in [(b"a", b"1"), (b"a", b"2"), (b"b", b"1")]
    )
    assert fit_entries([second, first, first, copy], None, 50) == ([first, copy], (0, b"b"))


def test_complete_scan_reads_the_first_side_again_after_the_fallback_nodes_of_the_second():
    cluster = ScanCluster()
    cluster.split(MINORITY)
    first = cluster.scan("n3", relay=b"", complete=True)
    second = cluster.scan("n1", relay=first.relay, complete=True)
    assert second.silent == MAJORITY
    assert type(cluster.scan("n4", relay=second.relay, complete=True)) is ScanDone


def test_small_page_skips_deleted_keys_without_a_request_for_each():
    cluster = ScanCluster()
    with cluster.client.batch() as batch:
        for key in KEYS:
            batch.delete(key, w="all")
    cluster.split(MINORITY)
    assert not cluster.scanned(limit=1)
    assert len(cluster.scans) <= 6


def write_on_both_sides(cluster, rng):
    """Overwrite or delete some keys, and return what blind writes through given nodes added."""
    added = {}
    for key in rng.sample(KEYS, 30):
        if rng.random() < 0.4:
            cluster.client.delete(key, w=1)
        else:
            cluster.client.put(key, b"new", w=1)
        if rng.random() < 0.5:
            via = rng.choice(sorted(cluster.hosts))
            cluster.client.put(key, via, blind=True, via=via, w=1)
            added[key] = via.encode()
    return added


@pytest.mark.sample(every=6)
@pytest.mark.parametrize("seed", range(24))
def test_scan_agrees_with_gets_and_a_complete_scan_has_every_write(seed, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(scans, "SCAN_PAGE_KEYS", rng.choice([3, 10, 500]))
    monkeypatch.setattr(scan_coordinator, "MERGED_BYTES_MAX", rng.choice([200, 1 << 20]))
    cluster = ScanCluster(rng.randint(4, 8), seed=seed)
    names = sorted(cluster.hosts)
    cluster.split(rng.sample(names, rng.randint(2, len(names) - 2)))
    added = write_on_both_sides(cluster, rng)
    results = [cluster.client.get(key) for key in KEYS]
    read = {result.key: {*result.values} for result in results if result.found}
    for _ in range(3):
        assert cluster.scanned() == read
    complete = cluster.scanned(complete=True)
    assert all(value in complete[key] for key, value in added.items())
    cluster.heal()
    cluster.run_for(2 * DETECTION_S)
    assert complete == cluster.scanned(complete=True)


def overwrite_all(cluster):
    """Try to overwrite every key, and return those for which that succeeds."""
    written = []
    for key in KEYS:
        with suppress(UnavailableError):
            cluster.client.put(key, b"new")
            written.append(key)
    return written


@pytest.mark.parametrize("complete", [False, True])
def test_range_that_no_side_can_serve_is_read_from_every_side_that_can_write(complete, monkeypatch):
    monkeypatch.setattr(scans, "SCAN_PAGE_KEYS", 1)
    cluster = ScanCluster()
    cluster.split(["n1"], ["n2", "n3"])
    assert overwrite_all(cluster) == KEYS
    for _ in range(3):
        scanned = cluster.scanned(complete=complete)
        assert all(b"new" in scanned[key] for key in KEYS)


@pytest.mark.parametrize(("phase", "leaving"), [(Phase.PENDING, "n2"), (Phase.SWITCHED, "n3")])
def test_moving_range_is_also_read_on_the_side_that_can_write_it(phase, leaving, monkeypatch):
    monkeypatch.setattr(scans, "SCAN_PAGE_KEYS", 1)
    cluster = ScanCluster()
    hold_change(cluster, phase, remove=[leaving])
    cluster.split(MINORITY)
    written, scanned = overwrite_all(cluster), cluster.scanned()
    assert any(cluster.client.get(key).possibly_stale for key in written)
    assert all(b"new" in scanned[key] for key in written)
