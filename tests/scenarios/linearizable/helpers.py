"""A cluster whose keys under `k` are linearizable, with control over individual messages."""

from itertools import cycle

from msgspec.structs import asdict, replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.register import decode_proposal
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, RepairConfig, TimingConfig
from kvctl_node.protocol.client_messages import ClientConditionalPut, GetDone, PutDone
from kvctl_node.protocol.peer_messages import PeerFrame
from kvctl_node.protocol.register_messages import KeyAccept, RegisterRequest
from kvctl_node.protocol.repair_messages import HandoffPut

PATIENT = TimingConfig(replica_timeout_ms=30_000)
"""Timing that keeps a round open while a node restarts and rebuilds."""


class PaxosCluster(SimulatedCluster):
    """A cluster without background repair, in which hints are not delivered."""

    def __init__(
        self, nodes=3, *, quorum=None, timing=None, repair=None, linearizable=("k",), replicas=None
    ):
        """`replicas` has the replication factor of each data center. They alternate by node."""
        n, dcs = min(nodes, 3), cycle(replicas or [""])
        config = ClusterConfig(
            nodes=tuple(NodeSpec(f"n{number + 1}", dc=next(dcs)) for number in range(nodes)),
            replicas=replicas or {},
            quorum=quorum or QuorumConfig(n, n // 2 + 1, n // 2 + 1),
            partitions=8,
            cluster_id="virtual",
            timing=timing or TimingConfig(),
            repair=repair or RepairConfig(compare_interval_ms=0),
            linearizable=linearizable,
        )
        self.held: list[tuple[str, PeerFrame]] = []
        self.rules = [("", "", HandoffPut)]
        """The (sender, receiver, message type) to hold back. An empty name matches every node."""
        super().__init__(config=config)
        self.network.intercept = self._intercept

    def _intercept(self, receiver, frame):
        is_held = any(
            source in ("", frame.sender)
            and target in ("", receiver)
            and isinstance(frame.messages[0], kind)
            for source, target, kind in self.rules
        )
        if is_held:
            self.held.append((receiver, frame))
        return is_held

    def hold(self, sender="", receiver="", kind=RegisterRequest):
        """Hold back the matching messages from now on."""
        self.rules.append((sender, receiver, kind))

    def stop_holding(self):
        """Let new messages through, except hints. Those already held stay held."""
        del self.rules[1:]

    def deliver(self, kind, sender=""):
        """Deliver the held messages of this type."""
        for receiver, frame in list(self.held):
            if isinstance(frame.messages[0], kind) and sender in ("", frame.sender):
                self.held.remove((receiver, frame))
                self.arrive(receiver, frame)
        self.run_for(0.05)

    def begin(self, via, value, *, key="k", if_revision=None, if_value=None, **options):
        """Send a put without waiting for its reply, and return the request."""
        request = self.put_request(key, value, timeout_s=30, **options)
        if if_revision is not None or if_value is not None:
            request = ClientConditionalPut(
                **asdict(request), if_revision=if_revision, if_value=if_value
            )
        self.send(via, request)
        self.run_for(0.05)
        return request

    def write(self, via, value, **options):
        """Send a put and return its reply."""
        return self.await_reply(self.begin(via, value, **options).id, 40)

    def resend(self, via, request):
        """Send the next attempt of a put, as a client does after a timeout."""
        deadline_ms = self.now.wall_ms + 5000
        retry = replace(request, id=request.id + 1000, attempt=1, deadline_ms=deadline_ms)
        self.replies.pop(retry.id, None)
        self.send(via, retry)
        return self.await_reply(retry.id)

    def read(self, via, key="k"):
        """Return the key's value, or None if it does not exist. The read must succeed."""
        reply = self.get(via, key)
        assert isinstance(reply, GetDone), reply
        return decode_proposal(reply.content).value

    def read_without(self, via, *excluded):
        """Read the key while the Paxos requests to the excluded nodes are lost."""
        self.stop_holding()
        for name in excluded:
            self.hold(receiver=name)
        value = self.read(via)
        self.stop_holding()
        return value

    def write_without(self, via, value, *excluded, **options):
        """Write the key so that the excluded nodes miss both rounds. The write must succeed."""
        for name in excluded:
            self.hold(receiver=name)
        reply = self.write(via, value, **options)
        assert isinstance(reply, PutDone), reply
        self.stop_holding()
        return reply

    def propose_locally(self, via, value, *excluded):
        """Leave a proposal on its coordinator alone, and return the put that timed out."""
        self.hold(via, kind=KeyAccept)
        for name in excluded:
            self.hold(receiver=name)
        request = self.begin(via, value)
        self.await_reply(request.id)
        self.stop_holding()
        return request

    def may_vote(self, name):
        authority = self.node(name).parts.authority
        return authority.refusal is None and authority.may_vote(self.ring.partition_of(b"k"), b"k")
