"""Tests that pruning bounds a vector clock without reusing a dot or resurrecting a version."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.backup_restore import BackupObject, encode_backup_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.crdt import total_of
from kvctl_node.causality.dvvset import ValueType, decode_context, decode_object, encode_context
from kvctl_node.config import LimitsConfig, RepairConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaPut
from tests.scenarios.frames import send_batch
from tests.scenarios.repair.helpers import (
    events,
    non_replica_for,
    position_of,
    replicas_agree,
    restart,
    store,
    wipe,
)
from tests.scenarios.requests.test_updates import ADD, REMOVE, read, update
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

LIMIT = 10
CHECK_S = 13
"""Enough time for clock GC to finish its current check and one more."""


def make_cluster(nodes=3):
    cluster = SimulatedCluster(
        nodes,
        mode="sloppy",
        partitions=8,
        limits=LimitsConfig(clock_entries=LIMIT),
        repair=RepairConfig(compare_interval_ms=0),
    )
    cluster.run_for(3)
    return cluster


@pytest.fixture
def cluster():
    return make_cluster()


def clock(cluster, node="n2"):
    content = primary_records(cluster, "k")[node]
    return decode_object(content).context if content else EMPTY_CONTEXT


def lengths(cluster):
    cluster.run_for(0.01)
    return {len(clock(cluster, node).vector) for node in primary_records(cluster, "k")}


def token(context, key=b"k"):
    return encode_token(encode_context(context), cluster_id="virtual", key=key)


def put(cluster, via, value, seen=None):
    """Write with the context `seen`, or overwrite without one. Return the reply's context."""
    options = {} if seen is None else {"kind": PutKind.CONTEXT, "context": token(seen)}
    reply = cluster.put(via, "k", value, **options)
    cluster.run_for(0.01)
    return decode_context(reply.context)


def load(cluster, times=1, *, kind=ValueType.VALUE, via="n2", sparing=""):
    """Restore "0" over all versions but the actor `sparing`'s. Each time adds a clock entry."""
    backup = encode_backup_object(BackupObject({"b": 1}, (("b", 1, b"0"),), (), (kind,)))
    for _ in range(times):
        seen = clock(cluster, via)
        seen = replace(seen, vector=tuple(entry for entry in seen.vector if entry[0] != sparing))
        request = cluster.put_request("k", "", kind=PutKind.RESTORE, context=token(seen))
        request = replace(request, value=backup)
        assert isinstance(send_batch(cluster, request, via=via)[0], PutDone)
        cluster.run_for(0.01)
    return request


def overwrite_repeatedly(cluster, via="n2"):
    for _ in range(3):
        put(cluster, via, "latest")


def grow_and_prune(cluster):
    """Push every existing entry, except that of n2, out of the clock."""
    load(cluster, LIMIT + 2)
    cluster.run_for(CHECK_S)
    overwrite_repeatedly(cluster)
    assert lengths(cluster) == {LIMIT}


def current_values(cluster, via="n2"):
    return sorted(values(cluster.get(via, "k", r=3)))


# ------------------------------------------------------------ dots are not reused


def test_write_by_a_pruned_actor_survives_a_put_with_an_old_context(cluster):
    old = put(cluster, "n1", "first")
    grow_and_prune(cluster)
    restart(cluster, "n1")
    cluster.run_for(1)
    put(cluster, "n1", "acknowledged")
    put(cluster, "n2", "stale", old)
    assert current_values(cluster) == ["acknowledged", "stale"]


def test_increment_by_a_pruned_actor_survives_a_delete_with_an_old_context(cluster):
    old = decode_context(update(cluster, "n1", by=1).context)
    grow_and_prune(cluster)
    put(cluster, "n2", None)
    update(cluster, "n1", by=5)
    put(cluster, "n2", None, old)
    assert total_of(read(cluster)) == 5


def keep_pruned_actor(cluster):
    storage, position = cluster.hosts["n1"].storage, position_of(cluster, "k")
    storage.put(*position, replace(storage.get(*position), my_actor="n1#1"))
    storage.commit()


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_pruned_entry_that_returns_with_a_lower_counter_is_not_continued(cluster, is_upgraded):
    older, old = put(cluster, "n1", "first"), put(cluster, "n1", "second")
    grow_and_prune(cluster)
    restart(cluster, "n3")  # Otherwise, n3 would prune the entry again at once.
    cluster.run_for(1)
    put(cluster, "n3", "brings back n1:1", older)
    if is_upgraded:
        cluster.hosts["n1"].storage.set_metadata("pruning_safe_generation", b"")
        keep_pruned_actor(cluster)
        restart(cluster, "n1")
        cluster.run_for(1)
    assert clock(cluster, "n1").highest_counter("n1#1") == 1
    put(cluster, "n1", "acknowledged")
    put(cluster, "n2", "stale", old)
    assert current_values(cluster) == ["acknowledged", "stale"]


def test_record_that_names_a_pruned_actor_does_not_mint_under_it(cluster):
    put(cluster, "n1", "first")
    grow_and_prune(cluster)
    keep_pruned_actor(cluster)
    assert not put(cluster, "n1", "second").covers("n1#1", 1)


# ------------------------------------------------------------ superseded versions stay superseded


def test_clock_grows_while_a_replica_is_down_and_its_version_stays_deleted(cluster):
    put(cluster, "n1", "old")
    cluster.kill("n3")
    cluster.run_for(6)
    load(cluster, 4 * LIMIT + 1)
    cluster.run_for(CHECK_S)
    put(cluster, "n2", "new")
    put(cluster, "n2", None)
    cluster.start("n3")
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"))
    assert decode_object(cluster.get("n3", "k", r=3).content).deleted
    assert cluster.run_until(lambda: lengths(cluster) == {LIMIT})


def test_write_does_not_prune_the_entry_of_a_version_that_it_supersedes(cluster):
    put(cluster, "n1", "old")
    load(cluster, LIMIT + 2, sparing="n1#1")
    cluster.run_for(CHECK_S)
    cluster.tap = lambda _, to, message: not (to == "n3" and isinstance(message, ReplicaPut))
    put(cluster, "n2", None)
    assert events(cluster, "clock_truncated")
    assert decode_object(cluster.get("n3", "k", r=3).content).deleted


def test_entry_outlives_a_delayed_message_with_its_version(cluster):
    put(cluster, "n1", "old")
    delayed = primary_records(cluster, "k")["n1"]
    load(cluster, LIMIT + 2)
    cluster.run_for(1.5)
    overwrite_repeatedly(cluster)
    store(cluster, "n3", "k", delayed)
    assert current_values(cluster) == ["latest"]


@pytest.mark.parametrize("holder", ["primary", "fallback"])
def test_entry_is_kept_if_its_version_appears_between_the_two_queries(holder):
    cluster = make_cluster(4)
    first, via, last = primary_records(cluster, "k")
    put(cluster, first, "old")
    position = position_of(cluster, "k")
    old = replace(cluster.hosts[first].storage.get(*position), my_actor="")
    load(cluster, LIMIT + 2, via=via)
    cluster.run_for(1)
    replica = cluster.node(
        last if holder == "primary" else non_replica_for(cluster, "k")
    ).parts.replica
    replica.store(*position, replica.read_or_none(*position), old, decode_object(old.content))
    cluster.run_for(CHECK_S)
    assert put(cluster, via, "new").covers(f"{first}#1", 1)


def test_entry_is_kept_while_a_hint_may_hold_its_version():
    cluster = make_cluster(4)
    first, via, down = primary_records(cluster, "k")
    cluster.kill(down)
    cluster.run_for(6)
    put(cluster, first, "old")
    handoff = cluster.node(non_replica_for(cluster, "k")).parts.handoff
    handoff.set_paused(True)
    cluster.start(down)
    cluster.run_for(3)
    load(cluster, 3 * LIMIT, via=via)
    cluster.run_for(CHECK_S)
    overwrite_repeatedly(cluster, via)
    assert not events(cluster, "clock_truncated")
    handoff.set_paused(False)
    assert cluster.run_until(lambda: lengths(cluster) == {LIMIT})
    assert current_values(cluster, via) == ["latest"]


def test_retry_of_a_pruned_restore_is_not_applied_again(cluster):
    request = load(cluster)
    grow_and_prune(cluster)
    retry = replace(request, id=10_000, attempt=1, deadline_ms=cluster.now.wall_ms + 5000)
    assert failure_kind(send_batch(cluster, retry, via="n3")[0]) == FailureKind.INDETERMINATE
    assert current_values(cluster) == ["latest"]


@pytest.mark.parametrize("has_new_witnesses", [False, True])
@pytest.mark.parametrize("later_limit", [LIMIT, 2 * LIMIT])
def test_restored_disk_does_not_bring_back_a_pruned_version(
    cluster, has_new_witnesses, later_limit
):
    put(cluster, "n1", "old")
    load(cluster, LIMIT - 2, sparing="n1#1")
    image = cluster.hosts["n3"].storage.image()
    load(cluster, 3)
    cluster.run_for(CHECK_S)
    overwrite_repeatedly(cluster)
    assert not clock(cluster).covers("n1#1", 1)
    if later_limit != LIMIT:
        cluster.config = replace(cluster.config, limits=LimitsConfig(clock_entries=later_limit))
        for name in cluster.hosts:
            restart(cluster, name)
            cluster.run_for(1)
        assert cluster.node("n1").parts.replica.limits.clock_entries == later_limit
    for name in ("n1", "n2") * has_new_witnesses:
        wipe(cluster, name)
        cluster.run_for(5)
    cluster.kill("n3")
    cluster.restore("n3", image)
    cluster.start("n3")
    cluster.run_for(5)
    assert current_values(cluster) == ["latest"]


# ------------------------------------------------------------ clocks shrink

WRITES = {
    "overwrite": (ValueType.VALUE, lambda cluster: put(cluster, "n3", "v")),
    "context": (ValueType.VALUE, lambda cluster: put(cluster, "n3", "v", clock(cluster))),
    "blind": (ValueType.VALUE, lambda cluster: cluster.put("n3", "k", "v", kind=PutKind.BLIND)),
    "delete": (ValueType.VALUE, lambda cluster: put(cluster, "n3", None)),
    "load": (ValueType.COUNTER, lambda cluster: load(cluster, kind=ValueType.COUNTER)),
    "increment": (ValueType.COUNTER, lambda cluster: update(cluster, "n3", by=1)),
    "add": (ValueType.SET, lambda cluster: update(cluster, "n3", operation=ADD, elements=[b"a"])),
    "remove": (
        ValueType.SET,
        lambda cluster: update(cluster, "n3", operation=REMOVE, elements=[b"0"]),
    ),
}


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize(("kind", "write"), WRITES.values(), ids=WRITES)
def test_any_write_prunes_the_clock_on_every_replica(cluster, kind, write):
    load(cluster, LIMIT + 5, kind=kind)
    cluster.run_for(CHECK_S)
    assert lengths(cluster) == {LIMIT + 5}
    write(cluster)
    assert lengths(cluster) == {LIMIT}


def test_a_single_node_prunes_without_waiting():
    cluster = SimulatedCluster(1, n=1, r=1, w=1, limits=LimitsConfig(clock_entries=LIMIT))
    load(cluster, LIMIT + 5, via="n1")
    overwrite_repeatedly(cluster, "n1")
    assert lengths(cluster) == {LIMIT}


def test_reply_to_a_put_with_a_context_omits_the_pruned_entries(cluster):
    load(cluster, LIMIT + 5)
    cluster.run_for(CHECK_S)
    assert len(put(cluster, "n1", "v", clock(cluster)).vector) == LIMIT


def test_clock_stays_bounded_under_continuous_loads(cluster):
    for _ in range(4 * LIMIT):
        load(cluster, kind=ValueType.COUNTER)
        cluster.run_for(1)
        assert max(lengths(cluster)) <= LIMIT + CHECK_S  # Each second adds one entry.
