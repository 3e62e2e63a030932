"""Tests that large pages and stop hints make a scan cheaper, but not different."""

import random
from contextlib import ExitStack, suppress
from itertools import islice

import pytest
from msgspec.structs import replace

from kvctl.client import scans
from kvctl.client.scans import ScanGaps, pages_of
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster, expect_reply
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.coordinator import scan as scan_coordinator
from kvctl_node.errors import StoreError, UnavailableError
from kvctl_node.protocol.client_messages import ClientScan, FailureCause, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaScanReply
from kvctl_node.replication.replica import peer_request_handlers, range_scan
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    corrupt_keys,
    fill,
    position_of,
    watch,
)
from tests.support.simulated_disks import primary_records

KEYS = 240
PAGE_KEYS = 10


@pytest.fixture
def connect(monkeypatch):
    """A function that returns a driver and a client for a cluster. Pages are small."""
    monkeypatch.setattr(scans, "SCAN_PAGE_KEYS", PAGE_KEYS)

    def start(cluster):
        driver = stack.enter_context(Driver(cluster, 0))
        client = driver.client("user")
        client.remember(1000)
        return driver, client

    with ExitStack() as stack:
        yield start


def filled_cluster(nodes, partitions=64):
    """Return a cluster with `KEYS` keys, and the keys in scan order."""
    cluster = SimulatedCluster(nodes, partitions=partitions, repair=MANUAL_REPAIR_ONLY)
    fill(cluster, KEYS)
    keys = [b"key%06d" % number for number in range(KEYS)]
    return cluster, sorted(keys, key=lambda key: position_of(cluster, key))


def keys_of(pages):
    return [result.key for page in pages for result in page]


def page_requests(client):
    return [pending for pending in client.remembered if isinstance(pending.request, ClientScan)]


# ------------------------------------------------------------ scans and gets agree


def write_randomly(cluster, client, key, rng):
    """Make one write of a random kind, which a random part of the cluster does not see."""
    via = rng.choice(sorted(primary_records(cluster, key)))
    deaf = {name for name in cluster.hosts if name != via and rng.random() < 0.4}
    if key[0] == "k":  # A linearizable write needs a majority.
        deaf = {rng.choice(sorted(primary_records(cluster, key).keys() - {via}))}
    cluster.rules[1:] = [(via, name, object) for name in sorted(deaf)]
    value = rng.randbytes(rng.choice([0, 3, 40, 600]))
    expiry = rng.choice([{}, {}, {"ttl_s": 1}, {"ttl_s": 3600}])
    if key[0] == "k":
        writes = [
            lambda: client.put(key, value, via=via, **expiry),
            lambda: client.delete(key, via=via),
        ]
    else:
        options = {"via": via, "w": 1, "timeout_s": 0.1}
        writes = [
            lambda: client.put(key, value, **options, **expiry),
            lambda: client.put(key, value, blind=True, **options, **expiry),
            lambda: client.delete(key, **options),
        ]
        if key[0] == "t":
            writes += [
                lambda: client.increment(key, rng.randrange(9), **options),
                lambda: client.set_add(key, value + b"e", **options),
            ]
    with suppress(StoreError):  # Whatever the outcome, a scan and a get must agree about it.
        rng.choice(writes)()


def ignore_hints_on(names, monkeypatch):
    """Make some replicas ignore stop hints and send short pages, which the protocol allows."""

    def read_range(ring, replica, scan):
        if ring.name in names:
            scan = replace(scan, stop_partition=0, limit=min(scan.limit, 3))
        return range_scan.read_range(ring, replica, scan)

    monkeypatch.setattr(peer_request_handlers, "read_range", read_range)


def described(results):
    return [
        (result.key, [version.to_json() for version in result.siblings], result.context)
        for result in results
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=[pytest.mark.long] if seed > 2 else []) for seed in range(40)]
)
def test_scans_agree_with_single_gets_on_divergent_replicas(seed, connect, monkeypatch):
    rng = random.Random(seed)
    cluster = PaxosCluster(rng.choice([3, 5, 7]))
    driver, client = connect(cluster)
    keys = [f"{kind}{number}" for kind in "kptv" for number in range(10)]
    for key in rng.choices(keys, k=120):
        write_randomly(cluster, client, key, rng)
    del cluster.rules[1:]
    for key in keys[:7]:  # A read through a stale replica stores the value with a new ballot.
        for name in primary_records(cluster, key):
            client.get(key, via=name)
    driver.sleep(6)
    assert sum(len(set(primary_records(cluster, key).values())) > 1 for key in keys) >= 5
    monkeypatch.setattr(scans, "SCAN_PAGE_KEYS", rng.choice([1, 2, 5]))
    monkeypatch.setattr(range_scan, "PAGE_BYTES_MAX", rng.choice([500, 2**20]))
    ignore_hints_on(rng.sample(sorted(cluster.hosts), rng.choice([0, 0, 2])), monkeypatch)

    plain = described(client.scan(r="all"))
    paged = described(result for page in pages_of(client.scan(r="all")) for result in page)
    complete = described(client.scan(r="all", complete=True))
    partial = described(client.scan(r="all", gaps=ScanGaps()))
    prefixed = described(client.scan("t", r="all"))
    limited = keys_of(pages_of(client.scan(r="all", limit=17)))
    listed = [result.key for result in client.scan(r="all", keys_only=True)]

    # The gets come last, because they repair the replicas.
    keys.sort(key=lambda key: position_of(cluster, key))
    reads = [client.get(key, **({} if key[0] == "k" else {"r": "all"})) for key in keys]
    expected = described(read for read in reads if read.found)
    assert plain == paged == complete == partial == expected
    assert prefixed == [entry for entry in expected if entry[0].startswith(b"t")]
    assert listed == [key for key, _, _ in expected]
    assert limited == listed[:17]


# ------------------------------------------------------------ stop hints


@pytest.mark.slow
def test_each_replica_sends_each_record_about_once(connect):
    cluster, keys = filled_cluster(12)
    _, client = connect(cluster)
    replies = watch(cluster, ReplicaScanReply)
    assert keys_of(pages_of(client.scan(via="n1"), every_replica=True)) == keys
    held = sum(
        len(host.storage.committed_positions())
        for name, host in cluster.hosts.items()
        if name != "n1"
    )
    assert held <= sum(len(reply.entries) for _, _, reply in replies) < 1.5 * held


def test_members_of_a_large_cluster_share_the_records_of_a_round(monkeypatch):
    monkeypatch.setattr(scan_coordinator, "ROUND_RECORDS_MAX", 40)
    monkeypatch.setattr(scan_coordinator, "REPLICA_LIMIT_MIN", 1)
    cluster, keys = filled_cluster(4)
    replies = watch(cluster, ReplicaScanReply)
    page = expect_reply(cluster.scan("n1", limit=KEYS), ScanDone)
    assert [len(reply.entries) for _, _, reply in replies] == [10, 10, 10]
    assert [key for key, _ in page.entries] == keys[: max(10, len(page.entries))]


@pytest.mark.parametrize("complete", [False, True])
def test_page_ends_at_the_hint_only_if_that_lies_ahead(complete):
    cluster, keys = filled_cluster(4, partitions=8)

    def page(stop):
        reply = cluster.scan("n1", (2, b""), limit=KEYS, stop_partition=stop, complete=complete)
        done = expect_reply(reply, ScanDone)
        return [key for key, _ in done.entries], done.next_partition

    def keys_before(stop):
        return [key for key in keys if 2 <= position_of(cluster, key)[0] < stop]

    assert page(5) == (keys_before(5), 5)
    for useless in (-1, 0, 2, 8, 2**40):
        assert page(useless) == (keys_before(8), -1)


# ------------------------------------------------------------ failures of bulk pages


def test_corruption_on_two_replicas_of_one_bulk_page_does_not_fail_the_scan(connect):
    cluster, keys = filled_cluster(3)
    _, client = connect(cluster)
    pages = pages_of(client.scan(), every_replica=True)
    first = next(pages)
    corrupt_keys(cluster, "n1", keys[PAGE_KEYS + 1])
    corrupt_keys(cluster, "n2", keys[2 * PAGE_KEYS + 3])
    assert keys_of([first, *pages]) == keys
    assert any(pending.error for pending in page_requests(client))


def test_outage_during_a_scan_fails_it_or_leaves_gaps(connect):
    cluster, keys = filled_cluster(3)
    _, client = connect(cluster)
    gaps = ScanGaps()
    strict, partial = client.scan(via="n1"), client.scan(via="n1", gaps=gaps)
    first = [next(strict).key, next(partial).key]
    cluster.kill("n2")
    cluster.kill("n3")
    with pytest.raises(UnavailableError, match="read quorum not met") as raised:
        keys_of(pages_of(strict))
    assert raised.value.cause == FailureCause.SCAN_WITHOUT_QUORUM
    assert [first[1], *keys_of(pages_of(partial))] == keys
    assert gaps.ranges == set(range(position_of(cluster, keys[PAGE_KEYS])[0], 64))


# ------------------------------------------------------------ consumers


def test_only_pages_of_reads_ahead_and_only_after_the_first_page(connect):
    cluster, _ = filled_cluster(3)
    driver, client = connect(cluster)
    replies = watch(cluster, ReplicaScanReply)

    def pages_read(results, count):
        replies.clear()
        assert len(list(islice(results, count))) == count
        driver.sleep(1)
        return len({reply.id for _, _, reply in replies})

    assert pages_read(client.scan(via="n1"), PAGE_KEYS + 1) == 2
    assert pages_read(pages_of(client.scan(via="n1")), 1) == 1
    assert pages_read(pages_of(client.scan(via="n1")), PAGE_KEYS) == 1
    assert pages_read(pages_of(client.scan(via="n1")), PAGE_KEYS + 1) == 3
    assert pages_read(pages_of(client.scan(via="n1", limit=PAGE_KEYS + 1)), PAGE_KEYS + 1) == 2


@pytest.mark.slow
@pytest.mark.parametrize("outage", ["", "after the reply", "before the reply"])
def test_slow_consumer_gets_no_timeout(connect, outage):
    cluster, keys = filled_cluster(3)
    driver, client = connect(cluster)
    pages = pages_of(client.scan(via="n1"))
    first = list(islice(pages, PAGE_KEYS + 1))
    if outage == "after the reply":
        driver.sleep(1)
    if outage:
        cluster.isolate(["n1"])
    driver.sleep(30)
    cluster.heal()
    driver.sleep(10)
    assert keys_of([*first, *pages]) == keys
    errors = [pending.error for pending in page_requests(client) if pending.error]
    assert len(errors) <= (outage == "before the reply")
