"""Tests that an expiry is part of its version, and that only coordinators act on it."""

import msgspec
import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.backup_restore import BackupObject, encode_backup_object
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_object, is_deleted
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import FailureCause, PutDone, PutKind
from tests.scenarios.repair.helpers import repair, restart, wipe
from tests.scenarios.responses import context_token, failure_kind, values
from tests.support.simulated_disks import primary_records

BLIND = PutKind.BLIND


class Format6Sibling(msgspec.Struct, array_like=True):
    """A sibling as release 0.3.0 declares it."""

    actor: str
    counter: int
    value: bytes | None
    client: int = 0
    sequence: int = 0
    replaces: int = 0
    attempt: int = 0
    basis: int = 0


class Format6Object(msgspec.Struct, array_like=True):
    context: CausalContext
    siblings: tuple[Format6Sibling, ...] = ()
    overtaken: tuple[tuple[str, int], ...] = ()


def put(cluster, via, value, *, ttl_ms=None, key="k", **options):
    expires_ms = None if ttl_ms is None else cluster.wall_ms + ttl_ms
    reply = cluster.put(via, key, value, expires_ms=expires_ms, **options)
    assert isinstance(reply, PutDone), reply
    return reply


def record(cluster, key="k"):
    """Return the record that all primary replicas hold."""
    (content,) = set(primary_records(cluster, key).values())
    return content


def expiries(cluster, key="k"):
    return [sibling.expires_ms for sibling in decode_object(record(cluster, key)).siblings]


def conflicts(cluster):
    """Return the conflicts that a scan lists, and the counts in each node's status."""
    listed = len(cluster.scan("n1", conflicts_only=True).entries)
    snapshots = [cluster.node(name).snapshot(cluster.now) for name in cluster.hosts]
    counts = {snapshot.conflicts for snapshot in snapshots}
    return listed, counts | {sum(snapshot.conflicts_of.values()) for snapshot in snapshots}


# ---------------------------------------------------------------- part of the version


def test_a_permanent_version_keeps_its_format_6_bytes(cluster):
    put(cluster, "n1", "a", w=3)
    put(cluster, "n2", "b", w=3)
    put(cluster, "n3", None, w=3, kind=BLIND)
    content = record(cluster)
    assert msgspec.msgpack.encode(msgspec.msgpack.decode(content, type=Format6Object)) == content


def test_a_format_6_reader_rejects_an_expiring_version(cluster):
    put(cluster, "n1", "a", ttl_ms=1000, w=3)
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(record(cluster), type=Format6Object)


def test_a_replacement_dot_keeps_the_expiry(cluster):
    cluster.isolate(["n1"])
    put(cluster, "n2", "unknown to n1")
    cluster.heal()
    expires_ms = cluster.wall_ms + 5000
    cluster.put("n1", "k", "new", expires_ms=expires_ms, w=3)
    (sibling,) = decode_object(record(cluster)).siblings
    assert sibling.replaces and sibling.expires_ms == expires_ms


def test_batched_and_forwarded_puts_keep_their_expiry():
    cluster = SimulatedCluster(5)
    expected = {f"k{i}": None if i % 3 == 1 else cluster.wall_ms + 2000 + i for i in range(30)}
    for _ in ("new keys", "existing keys"):
        puts = [cluster.put_request(key, "v", expires_ms=ms) for key, ms in expected.items()]
        cluster.send("n1", *puts)
        cluster.run_for(0.2)
        assert {key: expiries(cluster, key)[0] for key in expected} == expected
    cluster.run_for(2)
    gets = [cluster.get_request(key) for key in expected]
    cluster.send("n1", *gets)
    found = [bool(values(cluster.await_reply(get.id))) for get in gets]
    assert found == [ms is None for ms in expected.values()]


def test_a_restore_keeps_each_expiry_but_only_in_an_expiring_put(cluster):
    empty = context_token(cluster, "k", put(cluster, "n1", None))
    expires_ms = cluster.wall_ms + 5000
    siblings = (("n2", 1, b"b"), ("n1", 1, b"a"))
    backup = encode_backup_object(BackupObject({"n1": 1, "n2": 1}, siblings, (expires_ms, None)))

    def restore(**options):
        request = cluster.put_request("k", "", kind=PutKind.RESTORE, context=empty, w=3, **options)
        cluster.send("n1", msgspec.structs.replace(request, value=backup))
        return cluster.await_reply(request.id)

    assert failure_kind(restore()) == FailureKind.INVALID
    assert isinstance(restore(expires_ms=expires_ms), PutDone)
    assert expiries(cluster) == [None, expires_ms]


@pytest.mark.parametrize(("value", "expires_ms"), [(None, 5), ("v", 0), ("v", -1), ("v", 1 << 62)])
def test_an_invalid_expiry_is_rejected(cluster, value, expires_ms):
    assert failure_kind(cluster.put("n1", "k", value, expires_ms=expires_ms)) == FailureKind.INVALID


# ---------------------------------------------------------------- hidden after the merge


@pytest.mark.parametrize(("early_ms", "expected"), [(1, ["v"]), (0, [])])
def test_a_value_expires_exactly_at_its_expiry_time(early_ms, expected):
    cluster = SimulatedCluster(1, r=1, w=1)
    expires_ms = cluster.wall_ms + 1000
    cluster.put("n1", "k", "v", expires_ms=expires_ms)
    cluster.run_for((expires_ms - early_ms - cluster.wall_ms) / 1000)
    get = cluster.get_request("k")
    assert cluster.wall_ms == expires_ms - early_ms
    cluster.send("n1", get)  # A single node responds in the same turn.
    assert values(cluster.await_reply(get.id)) == expected


def test_an_expired_value_is_hidden_but_stored_and_covered_by_the_context(cluster):
    put(cluster, "n1", "v", ttl_ms=1000, w=3)
    before = record(cluster)
    assert values(cluster.get("n2", "k")) == ["v"]
    cluster.run_for(1)
    expired = cluster.get("n2", "k")
    assert values(expired) == []
    assert cluster.scan("n2").entries == cluster.scan("n2", keys_only=True).entries == ()
    assert record(cluster) == before and not is_deleted(before)
    put(
        cluster,
        "n3",
        "next",
        kind=PutKind.CONTEXT,
        context=context_token(cluster, "k", expired),
        w=3,
    )
    assert expiries(cluster) == [None]


@pytest.mark.parametrize("carrier", ["hint", "read repair", "blocking read repair", "repair"])
def test_an_expired_version_is_replicated_and_what_it_superseded_stays_superseded(carrier):
    cluster = SimulatedCluster(3)
    put(cluster, "n1", "old", w=3)
    cluster.isolate(["n3"])
    put(cluster, "n1", "brief", ttl_ms=1)
    cluster.run_for(3)
    written = primary_records(cluster, "k")["n1"]
    if carrier != "hint":
        for name in cluster.hosts:
            cluster.node(name).parts.handoff.set_paused(True)
    cluster.heal()
    cluster.run_until(lambda: cluster.can_reach("n3", "n1") and cluster.can_reach("n3", "n2"))
    if carrier == "repair":
        repair(cluster, "n3", "n1")
    elif carrier != "hint":
        assert values(cluster.get("n3", "k", repair=int(carrier != "read repair"))) == []
    assert cluster.run_until(lambda: primary_records(cluster, "k")["n3"] == written, 5)
    assert values(cluster.get("n3", "k", r=1)) == []


def test_a_rebuilt_replica_receives_expired_versions(cluster):
    put(cluster, "n1", "brief", ttl_ms=1, w=3)
    written = record(cluster)
    wipe(cluster, "n3")
    assert cluster.run_until(lambda: primary_records(cluster, "k")["n3"] == written)


# ---------------------------------------------------------------- conflicts


@pytest.mark.parametrize("other", ["permanent", None])
def test_a_conflict_ends_when_a_version_expires_even_across_a_restart(cluster, other):
    put(cluster, "n1", other, w=3)
    assert put(cluster, "n2", "brief", ttl_ms=5000, kind=BLIND, w=3).siblings == 2
    assert conflicts(cluster) == (1, {1})
    restart(cluster, "n3")
    cluster.run_for(5)
    assert conflicts(cluster) == (0, {0})
    assert values(cluster.get("n3", "k")) == ([other] if other else [])


def test_a_writer_is_not_told_of_expired_siblings(cluster):
    put(cluster, "n1", "brief", ttl_ms=1, w=3)
    cluster.run_for(0.1)
    assert put(cluster, "n1", "next", kind=BLIND, w=3).siblings == 1
    assert len(expiries(cluster)) == 2


def test_a_put_at_the_sibling_limit_supersedes_only_long_expired_siblings():
    cluster = SimulatedCluster(3, limits=LimitsConfig(siblings_max=3))
    put(cluster, "n1", "brief", ttl_ms=100, w=3)
    put(cluster, "n1", "permanent", kind=BLIND, w=3)
    put(cluster, "n2", "long", ttl_ms=60_000, kind=BLIND, w=3)
    cluster.run_for(0.1)
    assert failure_kind(cluster.put("n3", "k", "new", kind=BLIND)) == FailureKind.OVERLOADED
    cluster.run_for(cluster.config.timing.clock_skew_ms / 1000)
    put(cluster, "n3", "new", kind=BLIND, w=3)
    stored = [sibling.value for sibling in decode_object(record(cluster)).siblings]
    assert stored == [b"permanent", b"long", b"new"]
    assert failure_kind(cluster.put("n3", "k", "more", kind=BLIND)) == FailureKind.OVERLOADED


@pytest.mark.parametrize(
    ("age_ms", "timeout_s", "cause"),
    [(400, 5, None), (600, 5, FailureCause.STALE_TTL), (600, 0.5, FailureCause.DEADLINE_EXCEEDED)],
)
def test_only_the_receiving_node_checks_the_age_of_a_ttl(age_ms, timeout_s, cause):
    cluster = SimulatedCluster(5)
    cluster.latency_s = (0.15, 0.15)
    [via, *_] = sorted(
        set(cluster.running()) - set(cluster.ring.owners_of(cluster.ring.partition_of(b"k")))
    )
    request = cluster.put_request("k", "v", expires_ms=cluster.wall_ms + 9000, timeout_s=timeout_s)
    cluster.run_for(age_ms / 1000)
    cluster.send(via, msgspec.structs.replace(request, checks_ttl=True))
    reply = cluster.await_reply(request.id)
    assert getattr(reply, "cause", None) == cause
