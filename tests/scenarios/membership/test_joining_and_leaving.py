"""Tests for adding and removing nodes under client load."""

from unittest import mock

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGE, CHANGES, LOST, ChangesAnswer
from kvctl_node.protocol.client_messages import ClientSetQuorum, Failed, PutDone
from kvctl_node.protocol.peer_messages import PeerMessage, PingAck
from kvctl_node.protocol.repair_messages import MerkleKeys, MerkleQuery
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.frames import write_to_one_replica
from tests.scenarios.membership.test_rebalance import is_stable, newest_topology
from tests.scenarios.repair.helpers import corrupt_keys, restart, wipe
from tests.scenarios.responses import failure_kind, values
from tests.simulation.options import TIMING
from tests.support.simulated_disks import primary_records


def progress(cluster: SimulatedCluster, name: str) -> ChangesAnswer:
    return cluster.command(name, CHANGES)


@pytest.mark.slow
def test_force_removed_node_is_rejected_when_it_returns() -> None:
    cluster = SimulatedCluster(4, partitions=16, timing=TIMING)
    assert isinstance(cluster.put("n1", "k", "v", w=3), PutDone)
    uuid = cluster.node("n4").identity.storage_uuid
    cluster.kill("n4")
    cluster.run_for(5)
    cluster.command("n1", LOST, names=("n4",))
    assert cluster.run_until(lambda: progress(cluster, "n1").lost == ("n4",), 10)
    plan = cluster.change_members("n1", remove=("n4",))
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)
    restart(cluster, "n1")
    cluster.start("n4")
    cluster.run_for(5)
    rejection = cluster.put("n4", "k", "late")
    assert isinstance(rejection, Failed)
    assert "was removed" in rejection.message
    assert [node for node, kind, _ in cluster.events if kind == "removed_from_cluster"] == ["n4"]
    for name in ("n1", "n2", "n3"):
        assert not cluster.can_reach(name, "n4")
        records = cluster.node(name).parts.membership.gossip.members.values()
        assert uuid not in [record.storage_uuid for record in records]
    assert values(cluster.get("n1", "k", r=3)) == ["v"]


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize("nodes", [2, 3, 4])
def test_decommission_keeps_the_writes_that_only_the_leaving_node_has(nodes: int) -> None:
    """A write with W=1 whose hints have expired has only one copy until the next repair."""
    cluster = SimulatedCluster(nodes, r=1 if nodes == 2 else 2, partitions=16, timing=TIMING)
    leaving, ring = f"n{nodes}", cluster.ring
    candidates = (f"k{number}" for number in range(20))
    keys = [key for key in candidates if leaving in ring.owners[ring.partition_of(key.encode())]]
    cluster.tap = lambda sender, receiver, message: (
        not (leaving in (sender, receiver) and isinstance(message, MerkleQuery))
    )
    cluster.run_for(1)
    for key in keys:
        write_to_one_replica(cluster, leaving, key, b"v")
    cluster.change_members("n1", remove=(leaving,))
    cluster.run_until(lambda: progress(cluster, leaving).may_stop, 10)
    cluster.tap = None
    assert cluster.run_until(lambda: progress(cluster, leaving).may_stop, 60)
    cluster.kill(leaving)
    assert [values(cluster.get("n1", key, r=nodes - 1)) for key in keys] == [["v"]] * len(keys)


def cluster_with_two_keys_only_on_n3(n: int) -> tuple[SimulatedCluster, str, str]:
    """Return a cluster and two keys of the same range."""
    cluster = SimulatedCluster(3, n=n, r=1, w=n, partitions=8, timing=TIMING)
    ring = cluster.ring
    partition = min(ring.partitions_of("n3"))
    candidates = (f"k{number}" for number in range(100))
    first, second, *_ = (key for key in candidates if ring.partition_of(key.encode()) == partition)
    cluster.run_for(1)
    for key in (first, second):
        write_to_one_replica(cluster, "n3", key, b"v")
    return cluster, first, second


@pytest.mark.ci
@pytest.mark.parametrize("n", [1, 2])
def test_decommission_keeps_the_intact_records_of_a_corrupt_range(n: int) -> None:
    cluster, corrupt, intact = cluster_with_two_keys_only_on_n3(n)
    storage = cluster.hosts["n3"].storage
    with mock.patch.object(storage, "discard_quarantined"):  # Salvaging a table takes time.
        corrupt_keys(cluster, "n3", corrupt)
        cluster.change_members("n1", remove=("n3",))
        assert not cluster.run_until(lambda: progress(cluster, "n3").may_stop, 20)
        assert any("corrupt" in blocker.reason for blocker in progress(cluster, "n3").blockers)
    write_to_one_replica(cluster, "n3", corrupt, b"v")
    assert cluster.run_until(lambda: progress(cluster, "n3").may_stop, 60)
    cluster.kill("n3")
    assert values(cluster.get("n1", intact, r=n)) == ["v"]


@pytest.mark.parametrize("is_found_by_listing", [False, True])
def test_range_that_is_repaired_during_an_exchange_is_streamed_again(is_found_by_listing) -> None:
    cluster, corrupt, intact = cluster_with_two_keys_only_on_n3(1)
    delayed = []

    def delay_closing_query(sender: str, receiver: str, message: PeerMessage) -> bool:
        if receiver == "n3" and isinstance(message, MerkleKeys):
            corrupt_keys(cluster, "n3", corrupt)
        if receiver == "n3" and isinstance(message, MerkleQuery) and message.closing:
            delayed.append(sender)
            return False
        return True

    if not is_found_by_listing:
        corrupt_keys(cluster, "n3", corrupt)
        cluster.run_for(2)
    cluster.tap = delay_closing_query
    cluster.change_members("n1", remove=("n3",))
    assert cluster.run_until(lambda: set(delayed) == {"n1", "n2"}, 10)
    cluster.tap = None
    write_to_one_replica(cluster, "n3", corrupt, b"v")
    assert cluster.run_until(lambda: progress(cluster, "n3").may_stop, 60)
    cluster.kill("n3")
    assert values(cluster.get("n1", intact)) == ["v"]


def test_leaving_node_names_the_new_replica_that_it_cannot_reach() -> None:
    cluster = SimulatedCluster(4, partitions=16, timing=TIMING)
    cluster.run_for(1)
    cluster.cut.update({("n2", "n4"), ("n4", "n2")})
    cluster.change_members("n1", remove=("n4",))
    assert cluster.run_until(
        lambda: any(
            blocker.node == "n4" and "reach n2" in blocker.reason
            for blocker in progress(cluster, "n4").blockers
        ),
        20,
    )
    cluster.heal()
    assert cluster.run_until(lambda: progress(cluster, "n4").may_stop, 60)


def test_decommission_waits_for_a_failed_leaving_node_until_it_is_declared_lost() -> None:
    cluster = SimulatedCluster(4, partitions=16, timing=TIMING)
    plan = cluster.change_members("n1", remove=("n4",))
    cluster.kill("n4")
    assert cluster.run_until(
        lambda: any(blocker.node == "n4" for blocker in progress(cluster, "n1").blockers), 20
    )
    assert newest_topology(cluster, "n1").phase == Phase.PENDING
    cluster.command("n1", LOST, names=("n4",))
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)
    assert "n4" not in progress(cluster, "n1").members


def test_quorums_follow_cluster_growing_to_three_and_shrinking() -> None:
    cluster = SimulatedCluster(1, r=1, w=1, partitions=8, timing=TIMING)
    assert isinstance(cluster.put("n1", "k", "v"), PutDone)
    for name, quorum in (("n2", (2, 2, 2)), ("n3", (3, 2, 2))):
        new = cluster.add_host(name)
        assert isinstance(cluster.put(name, "k", "v"), Failed), "the node is not a member yet"
        plan = cluster.change_members("n1", add=(new,))
        assert plan.quorum == quorum, "the plan announces the new quorum"
        assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)  # noqa: B023
        active = cluster.node("n1").parts.quorum
        assert (active.n, active.r, active.w) == quorum
        assert values(cluster.get(name, "k", r=quorum[0])) == ["v"]
    for name, n in (("n3", 2), ("n2", 1)):
        cluster.change_members("n1", remove=(name,))
        assert cluster.run_until(lambda: progress(cluster, name).may_stop, 60)  # noqa: B023
        cluster.kill(name)
        assert cluster.run_until(lambda: cluster.node("n1").parts.quorum.n == n, 20)  # noqa: B023
        assert values(cluster.get("n1", "k")) == ["v"]
    assert isinstance(cluster.put("n1", "k", "alone"), PutDone)


@pytest.mark.slow
def test_no_put_fails_while_one_node_grows_to_three() -> None:
    """Puts must keep succeeding while a cluster grows from one node to three.

    During the change, writes begin to depend on nodes that were unreachable before it.
    """
    cluster = SimulatedCluster(1, r=1, w=1, partitions=8)
    joiners = cluster.add_host("n2"), cluster.add_host("n3")
    cluster.run_for(3)
    plan = cluster.change_members("n1", add=joiners)
    requests = []
    while (
        not is_stable(cluster, after=plan.epoch) or len(newest_topology(cluster, "n1").by_name) < 3
    ):
        assert cluster.time_s < 60, newest_topology(cluster, "n1").phase
        requests.append(cluster.put_request(f"k{len(requests)}", "v"))
        cluster.send("n1", requests[-1])
        cluster.run_for(0.01)
    replies = [cluster.await_reply(message.id) for message in requests]
    assert [message for message in replies if not isinstance(message, PutDone)] == []


def test_put_waiting_for_joining_node_is_not_stored_after_deadline() -> None:
    cluster = SimulatedCluster(1, r=1, w=1, partitions=8)
    new = cluster.add_host("n2")
    cluster.change_members("n1", add=(new,))
    assert cluster.run_until(lambda: newest_topology(cluster, "n1").phase == Phase.PENDING, 10)

    def pause_before_ping_ack(_: str, receiver: str, message: PeerMessage) -> bool:
        if receiver == "n1" and isinstance(message, PingAck):
            cluster.pause("n1")
        return True

    cluster.tap = pause_before_ping_ack
    request = cluster.put_request("k", "v", timeout_s=1)
    cluster.send("n1", request)
    cluster.run_for(5)
    assert request.id not in cluster.replies
    cluster.tap = None
    cluster.resume("n1")
    assert failure_kind(cluster.await_reply(request.id)) == FailureKind.UNAVAILABLE
    cluster.run_for(5)
    assert set(primary_records(cluster, "k").values()) == {None}


def test_join_is_rolled_back_when_joining_node_dies() -> None:
    """With N=1, every write needs the joining node."""
    cluster = SimulatedCluster(1, r=1, w=1, partitions=8, timing=TIMING)
    new = cluster.add_host("n2")
    cluster.change_members("n1", add=(new,))
    assert cluster.run_until(lambda: newest_topology(cluster, "n1").phase == Phase.PENDING, 10)
    cluster.kill("n2")
    cluster.run_for(1)
    assert isinstance(cluster.put("n1", "k", "v"), Failed)
    assert cluster.run_until(lambda: newest_topology(cluster, "n1").phase == Phase.STABLE, 25)
    assert newest_topology(cluster, "n1").by_name.keys() == {"n1"}
    reasons = [fields["why"] for _, kind, fields in cluster.events if kind == "change_taken_back"]
    assert reasons == ["writes cannot reach their quorum without n2 (no response for 15 s)"]
    cluster.run_for(0.1)
    assert isinstance(cluster.put("n1", "k", "v"), PutDone)


def test_rebalance_accounts_for_quorums_set_at_runtime() -> None:
    cluster = SimulatedCluster(4, partitions=8, timing=TIMING)
    for name in cluster.hosts:
        cluster.send(name, ClientSetQuorum(77, r=3, w=1, mode="strict"))
    cluster.run_for(0.1)
    plan = cluster.change_members("n1", remove=("n4",))
    assert cluster.run_until(lambda: newest_topology(cluster, "n1").phase == Phase.PENDING, 10)
    old = newest_topology(cluster, "n1").old
    assert (old.r, old.w) == (2, 1), "one acknowledgment was enough"
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch + 2), 60)
    assert (newest_topology(cluster, "n1").old.r, newest_topology(cluster, "n1").old.w) == (3, 1)


def test_minority_continues_after_forced_removal() -> None:
    cluster = SimulatedCluster(5, partitions=16)
    keys = [f"k{number}" for number in range(60)]
    for key in keys:
        assert isinstance(cluster.put("n1", key, "v", w=3), PutDone)
    lost = ("n3", "n4", "n5")
    surviving = [key for key in keys if set(primary_records(cluster, key)) - set(lost)]
    for name in lost:
        cluster.kill(name)
    cluster.run_for(5)
    cluster.command("n1", LOST, names=lost)
    cluster.run_for(20)
    assert progress(cluster, "n1").lost == (), "two of five nodes are not a quorum"
    for name in ("n1", "n2"):
        cluster.command(name, LOST, names=lost, force_from=1)
    cluster.run_for(1)
    assert progress(cluster, "n2").lost == lost
    plan = cluster.change_members("n1", remove=lost)
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)
    assert newest_topology(cluster, "n1").by_name.keys() == {"n1", "n2"}
    for key in surviving:
        assert values(cluster.get("n2", key, r=2)) == ["v"]


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize(("lost", "admitted"), [((), ("n1", "n2")), (("n1",), ("n2",))])
def test_operator_can_admit_or_remove_new_disks_without_quorum(
    lost: tuple[str, ...], admitted: tuple[str, ...]
) -> None:
    cluster = SimulatedCluster(3, partitions=16, timing=TIMING)
    assert isinstance(cluster.put("n1", "k", "v", w=3), PutDone)
    for name in ("n1", "n2"):
        wipe(cluster, name)
    cluster.run_for(15)
    with pytest.raises(UnavailableError, match="has not registered"):
        cluster.change_members("n3", remove=("n1",))
    for name in lost:
        cluster.kill(name)
    cluster.run_for(1)
    cluster.command("n3", CHANGE, remove=("n1",), gives_up=True)
    disks = {name: progress(cluster, name).uuid for name in admitted}
    cluster.command("n3", LOST, names=lost, force_from=1, new_disks=disks)
    cluster.run_for(2)
    cluster.change_members("n3", remove=("n1",))
    assert cluster.run_until(
        lambda: newest_topology(cluster, "n2").by_name.keys() == {"n2", "n3"}, 60
    )
    assert values(cluster.get("n2", "k")) == ["v"]
