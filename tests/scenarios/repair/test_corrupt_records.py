"""Records that turn out to be corrupt in the middle of a write, a repair or a check."""

from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.peer_messages import ReplicaPut, ReplicaPutReport
from kvctl_node.protocol.repair_messages import MerkleQuery, WitnessQuery, WitnessReply
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    inject,
    non_replica_for,
    position_of,
    repair,
    replicas_agree,
    store,
    version,
    watch,
)
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def test_late_attempt_that_cannot_be_retracted_does_not_replace_a_newer_write():
    cluster = PaxosCluster()
    request = {"key": "plain", "client": 9, "sequence": 1}
    cluster.hold(receiver="n3", kind=ReplicaPut)
    cluster.write("n1", "old", attempt=1, **request)
    cluster.put("n1", "plain", "newer")
    cluster.hold(kind=ReplicaPutReport)
    late = cluster.begin("n3", "old", **request)
    corrupt_keys(cluster, "n3", "plain")
    cluster.stop_holding()
    cluster.deliver(ReplicaPutReport)
    assert failure_kind(cluster.await_reply(late.id)) == FailureKind.INDETERMINATE
    cluster.run_for(5)
    assert values(cluster.get("n3", "plain", r=3)) == ["newer"]


def test_repair_replaces_a_record_that_it_cannot_list():
    cluster = PaxosCluster()
    cluster.put("n1", "plain", "old", w=3)
    cluster.hold(receiver="n3", kind=ReplicaPut)
    cluster.put("n1", "plain", "new")

    def corrupt_during_exchange(sender, receiver, message):
        if isinstance(message, MerkleQuery):
            corrupt_keys(cluster, "n3", "plain")
            cluster.tap = None
        return True

    cluster.tap = corrupt_during_exchange
    assert repair(cluster, "n3", "n1")["keys_repaired"] == 1
    assert replicas_agree(cluster, "plain")
    assert values(cluster.get("n3", "plain")) == ["new"]


def test_only_a_replica_that_can_read_the_key_reports_it_as_reaped():
    cluster = PaxosCluster(4)
    corrupt, empty, stale = primary_records(cluster, "plain")
    outsider = non_replica_for(cluster, "plain")
    cluster.hold(receiver=empty, kind=ReplicaPut)
    cluster.put(corrupt, "plain", "v")
    corrupt_keys(cluster, corrupt, "plain")
    older_than_any_watermark = encode_context(EMPTY_CONTEXT.with_dot("n9#1", 1, 0))
    answers = watch(cluster, WitnessReply)
    for name in (corrupt, empty, outsider):
        GcMarkStore(cluster.hosts[name].storage).advance_reap_watermark(1)
        inject(cluster, stale, name, WitnessQuery(1, ((b"plain", older_than_any_watermark),)))
    assert {name: answer.obsolete for name, _, answer in answers} == {
        corrupt: (False,),
        empty: (True,),
        outsider: (),
    }


def test_dropped_record_is_no_longer_unverified():
    cluster = PaxosCluster()
    cluster.put("n1", "plain", "v", w=3)
    corrupt_keys(cluster, "n3", "plain")
    store(cluster, "n3", "plain", version(b"v"))
    replica = cluster.node("n3").parts.replica
    assert b"plain" in replica.authority.unverified_keys
    replica.drop(*position_of(cluster, "plain"))
    assert b"plain" not in replica.authority.unverified_keys
    assert primary_records(cluster, "plain")["n3"] is None
