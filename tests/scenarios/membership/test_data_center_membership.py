"""Tests for membership changes in one data center, including during an outage of the other."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.admin_messages import CHANGE
from kvctl_node.protocol.client_messages import ClientAdmin, Failed, PutDone
from kvctl_node.protocol.consensus_messages import MapNews
from kvctl_node.protocol.peer_messages import PeerFrame, ReplicaPutAck
from kvctl_node.topology.cluster_map import Goal
from kvctl_node.topology.placement import split_by_dc
from kvctl_node.topology.transitions import begin_change
from tests.scenarios.frames import puts, write_to_one_replica
from tests.scenarios.membership.test_joining_and_leaving import progress
from tests.scenarios.membership.test_rebalance import is_stable, newest_topology, stray_records
from tests.scenarios.responses import values


def replicas_by_dc(cluster: SimulatedCluster, name: str) -> dict[str, int]:
    """Return each data center's replication factor in the node's newest topology."""
    current = newest_topology(cluster, name)
    return {dc: part.n for dc, part in split_by_dc(current.old, current.dc_by_node).items()}


def send_with_retry(send, *arguments, **options):
    """Send a request, and retry it once if it was forwarded just as its range moved.

    The former replica rejects such a request without applying it, and the client retries.
    """
    reply = send(*arguments, **options)
    reasons = ("forwarded request: not a replica", "replicas changed while the request was")
    if isinstance(reply, Failed) and any(reason in reply.message for reason in reasons):
        assert reply.kind == FailureKind.UNAVAILABLE
        return send(*arguments, **options)
    return reply


def run_local_load(cluster: SimulatedCluster, via: str, after: int, seconds: float = 90.0) -> int:
    """Write and read at `local` until `via` sees the change finish; return the iteration count."""
    done, ends_s = 0, cluster.time_s + seconds
    while newest_topology(cluster, via).epoch <= after or progress(cluster, via).pending:
        assert cluster.time_s < ends_s, progress(cluster, via)
        done += 1
        key, value, local = f"k{done % 30}", f"during{done}", ConsistencyLevel.LOCAL
        assert isinstance(send_with_retry(cluster.put, via, key, value, w=local), PutDone)
        assert values(send_with_retry(cluster.get, via, key, r=local)) == [value]
        cluster.run_for(0.005)
    return done


@pytest.mark.long
@pytest.mark.slow
def test_join_and_leave_in_one_dc_while_other_is_partitioned() -> None:
    cluster = SimulatedCluster(dc="aaabbb", partitions=16)
    for number in range(40):
        assert isinstance(
            cluster.put("n4", f"k{number}", "before", w=ConsistencyLevel.EACH), PutDone
        )
    new = cluster.add_host("n7", "a")
    cluster.run_for(1)
    cluster.isolate(("n1", "n2", "n3", "n7"))
    cluster.run_for(10)
    plan = cluster.change_members("n1", add=(new,))
    assert {name: share.after for name, share in plan.shares.items()} == {
        **dict.fromkeys(("n1", "n2", "n3", "n7"), 0.125),
        **dict.fromkeys(("n4", "n5", "n6"), 1 / 6),
    }
    assert run_local_load(cluster, "n2", plan.epoch) > 5
    plan = cluster.change_members("n1", remove=("n3",))
    assert run_local_load(cluster, "n7", plan.epoch) > 5
    cluster.heal()
    assert cluster.run_until(lambda: progress(cluster, "n3").may_stop, 60)
    cluster.kill("n3")
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)
    assert cluster.run_until(lambda: {name for name, _ in stray_records(cluster)} <= {"n3"}, 120)
    liveness = cluster.node("n5").parts.membership.liveness
    assert cluster.run_until(lambda: len(liveness.reachable) == 5, 10)
    assert replicas_by_dc(cluster, "n5") == {"a": 3, "b": 3}
    for number in range(40):
        [value] = values(cluster.get("n7", f"k{number}", r=ConsistencyLevel.LOCAL))
        assert values(cluster.get("n5", f"k{number}", r=6)) == [value]


@pytest.mark.parametrize(
    "wanted",
    [{"remove": ["n6"]}, {"add": [{"name": "n2", "capacity": 1.0, "center": "b"}]}],
    ids=["leaves", "joins with a name freed on the other side"],
)
def test_minority_side_rejects_change_and_names_majority_side(
    wanted: dict[str, object],
) -> None:
    cluster = SimulatedCluster(dc="aaabbb")
    cluster.isolate(("n1", "n2", "n3"))
    cluster.run_for(10)
    cluster.send("n4", ClientAdmin(7, CHANGE.name, wanted))
    rejection = cluster.await_reply(7)
    assert isinstance(rejection, Failed), rejection
    assert "require a majority of the 6 nodes" in rejection.message
    assert "the side that includes n1" in rejection.hint


@pytest.mark.parametrize("level", [ConsistencyLevel.EACH, ConsistencyLevel.QUORUM])
@pytest.mark.parametrize("is_usual", [False, True], ids=["explicit", "default"])
def test_batched_put_keeps_consistency_level_across_topology_change(
    level: ConsistencyLevel, is_usual: bool
) -> None:
    """A batched put must keep its consistency level when the topology changes.

    Data center b misses the put. The three replicas in data center a are a majority of all four, so
    a plain majority quorum would be met.
    """
    cluster = SimulatedCluster(dc="aaabb", replicas={"a": 3, "b": 1}, partitions=8)
    if is_usual:
        defaults = cluster.node("n1").parts.quorum
        defaults.level = level
        defaults.set(defaults.config)
    write_to_one_replica(
        cluster, "n2", "k1", b"not known to n1"
    )  # This splits k1's put from the batch.
    cluster.isolate(("n1", "n2", "n3"))
    requests = puts(cluster, "k1", "k2", w=0 if is_usual else level)
    cluster.tap = lambda sender, receiver, message: not isinstance(message, ReplicaPutAck)
    cluster.send("n1", *requests)
    cluster.run_for(0.01)
    cluster.tap = None
    founding = newest_topology(cluster, "n1")
    moved = next(index for index, row in enumerate(founding.old.rows) if "n4" in row)
    rows = list(founding.old.rows)
    rows[moved] = tuple("n5" if name == "n4" else name for name in rows[moved])
    moved_away = replace(founding.old, rows=tuple(rows))
    pending = begin_change(founding, Goal.from_nodes(founding.members, moved_away))
    for name, peer in (("n1", "n2"), ("n2", "n1"), ("n3", "n1")):
        cluster.arrive(name, PeerFrame(peer, 1, [MapNews(pending.document)]))
    replies = [cluster.await_reply(request.id) for request in requests]
    expected = PutDone if level is ConsistencyLevel.QUORUM else Failed
    assert [type(reply) for reply in replies] == [expected] * 2, replies
