"""One node's components, for tests that call them directly and play the part of its peers."""

import random
from itertools import count

from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS, SimulatedHosts
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import Sibling, StoredObject, encode_object, make_tail
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.ports import Instant
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.peer_frames import decode_peer_frame
from kvctl_node.protocol.peer_messages import PeerFrame
from kvctl_node.ring.partitioner import partition_of

NOW_MS = WALL_START_MS
NAMES = "abcdef"
KEY_IN_RANGE = [
    next(key for key in (b"\0%d" % n for n in count()) if partition_of(key, 8) == index)
    for index in range(8)
]
"""A key in each range. It sorts first, so a scan that starts anywhere later misses it."""


def clock(**entries):
    """Return a context. Each entry is a timestamp, or (counter, timestamp) for a later counter."""
    pairs = {name: e if isinstance(e, tuple) else (1, e) for name, e in sorted(entries.items())}
    return CausalContext(tuple((f"{name}#1", *pair) for name, pair in pairs.items()))


def content(value=b"v", context=None, expires_ms=None):
    """Return an encoded object whose only version is the last entry of its context."""
    context = context or clock(x=NOW_MS)
    actor, counter, _ = context.vector[-1]
    sibling = Sibling(actor, counter, value, tail=make_tail(0, expires_ms))
    return encode_object(StoredObject(context, (sibling,)))


class LoneNode:
    """Node `a` of a cluster `a` to `f`, whose peers all seem reachable.

    Every range has the replicas `owners`, one letter each, and is moving to `moving_to` if that is
    given. `dcs` has the data center of each node.
    """

    def __init__(self, owners="abc", moving_to="", *, dcs="", r=2, w=2, **settings):
        nodes, quorum = tuple(map(NodeSpec, NAMES)), QuorumConfig(3, r, w)
        self.config = ClusterConfig(nodes=nodes, quorum=quorum, partitions=8, **settings)
        self._hosts = hosts = SimulatedHosts(self.config, random.Random(0), latency_s=(0, 0))
        hosts.start("a")
        self.parts, self.storage = hosts.node("a").parts, hosts.hosts["a"].storage
        self.ring, self.reachable = self.parts.ring, self.parts.membership.liveness.reachable
        self.reachable.update(self.ring.peers())
        self.ring.dc_by_node = dict(zip(NAMES, dcs, strict=False))
        self.place(owners, moving_to)
        self.now = Instant(0.0, NOW_MS)
        self.storage.unsynced = []
        self.marks = self.parts.replica.marks

    def restart(self):
        """Start the node again on its disk, with the placement from its configuration."""
        self.storage.commit()
        self._hosts.kill("a")
        self._hosts.start("a")
        self.parts = self._hosts.node("a").parts
        self.ring, self.reachable = self.parts.ring, self.parts.membership.liveness.reachable
        self.reachable.update(self.ring.peers())

    def place(self, owners, moving_to=""):
        ring, ranges = self.ring, range(8)
        ring.map = replace(ring.map, owners=(tuple(owners),) * 8)
        ring.write_replicas = (tuple(dict.fromkeys(owners + moving_to)),) * 8
        ring.final_replicas = (tuple(moving_to or owners),) * 8
        ring.moving = dict.fromkeys(ranges if moving_to else (), tuple(moving_to))
        ring.moving_w = ring.read_w if moving_to else 0
        ring.pending = frozenset(ranges if "a" in moving_to and "a" not in owners else ())
        self.parts.authority.on_complete_source(ranges)
        self.parts.authority.update_complete()

    def position(self, key=b"k"):
        return self.ring.map.partition_of(key), key

    def store(self, encoded=None, key=b"k"):
        record = self.parts.replica.apply(*self.position(key), encoded or content(), b"")
        self.storage.commit()
        return record

    def record(self, key=b"k"):
        self.storage.commit()
        return self.storage.committed(*self.position(key))

    def corrupt(self, key=b"k"):
        self.storage.corrupt(*self.position(key))

    def hint(self, *targets, key=b"k", counted=True):
        self.parts.handoff.store_hints(targets, *self.position(key), self.now, counted=counted)
        self.storage.commit()

    def sent(self):
        """End the turn, and return its (receiver, message) pairs."""
        self.storage.commit()
        outbox = self.parts.outbox
        pairs = [
            (peer, message)
            for peer, sent in outbox.to_peers.items()
            for message in decode_peer_frame(encode_frame(PeerFrame("a", 1, sent))).messages
        ]
        outbox.clear()
        return pairs

    def ask(self, component, message, sender="b"):
        """Deliver a message, and return the reply to its sender, if any."""
        component.handlers()[type(message)](sender, message, self.now)
        return dict(self.sent()).get(sender)

    def advance(self, seconds):
        at_s = self.now.monotonic_s + seconds
        self.now = self.parts.membership.clock.read(Instant(at_s, NOW_MS + round(at_s * 1000)))

    def run(self, component, seconds, answer=lambda peer, message: None):
        """Run a component whose peers reply with `answer`. Return (time, peer, message) triples."""
        end_s, log = self.now.monotonic_s + seconds, []
        handlers = self.parts.replica_service.handlers() | getattr(component, "handlers", dict)()
        while (due_s := max(component.next_s(), self.now.monotonic_s + 0.001)) <= end_s:
            self.advance(due_s - self.now.monotonic_s)
            component.on_tick(self.now)
            while pairs := self.sent():
                for peer, message in pairs:
                    log.append((self.now, peer, message))
                    if reply := answer(peer, message):
                        handlers[type(reply)](peer, reply, self.now)
        self.advance(end_s - self.now.monotonic_s)
        return log
