"""Group commit, which arranges a node's input into turns so that concurrent writes share a sync.

A node that starts a commit for the first write to arrive is nearly always committing under load. A
put then waits for about four commits instead of one: for one in progress at each of its three hops,
and for the writes that share a turn with its acknowledgment. While commits take longer than the
rest of a turn, the event loop therefore does two things before it handles any writes:

1. It handles the acknowledgments that clients are waiting for in a turn of their own. That turn
   normally stores nothing, so its responses leave at once.
2. It waits for a fraction of a commit's duration, as with PostgreSQL's `commit_delay`, and adds the
   input that has arrived by then. That includes the next writes of the clients from step 1.

A node does neither unless its recent turns had writes from several frames, so a client that sends
one request at a time is delayed only by a node that has fallen behind as a replica.

Invariant: only the time at which the core receives a message changes, as if the network had delayed
it briefly. Every turn still syncs before it acknowledges.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from kvctl_node.ports import Arrivals
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.protocol.peer_messages import (
    Forward,
    PeerFrame,
    PeerMessage,
    RelayedPut,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPuts,
)
from kvctl_node.protocol.register_messages import KeyAccept, KeyAccepted

WAIT_SHARE_PER_S: Final = 25.0
"""The wait, as a share of the time by which a commit outlasts the rest of its turn, for each second
of that time. The share grows, because a wait pays only if it is short beside the commit that it may
save: it is 0.1 ms for an excess of 2 ms, and reaches its maximum at 9 ms.
"""
WAIT_MAX_S: Final = 0.002
"""Enough for a round trip to a client or a peer, which does not depend on the disk."""
WAITS_PER_GROUP: Final = 3
"""The number of commits that wait after one that had writes from several frames.

A node often alternates between one frame from a client and one frame from each of its peers.
"""
BACKLOG_MAX_S: Final = 0.05
"""If the previous turn began longer ago than this, all input is handled in one turn.

After a stall, the timers must not run before the node has seen everything that arrived meanwhile.
"""

_PEER_WRITES: Final = frozenset((ReplicaPut, ReplicaPuts, RelayedPut, Forward, KeyAccept))


class GroupCommit:
    """The decision how long a node waits for more writes, based on its latest commits."""

    def __init__(self) -> None:
        self.wait_s = 0.0
        """How long to wait before the next turn with writes, or 0 if grouping would not pay."""
        self._waits_left = 0

    def on_commit(self, arrivals: Arrivals, *, handling_s: float, commit_s: float) -> None:
        """Plan the next wait, given a turn's input and the durations of its two parts. HOT PATH."""
        if commit_s > handling_s and count_write_frames(arrivals) > 1:
            self._waits_left = WAITS_PER_GROUP
        elif self._waits_left:
            self._waits_left -= 1
        excess_s = commit_s - handling_s if self._waits_left else 0.0
        self.wait_s = min(WAIT_SHARE_PER_S * excess_s**2, WAIT_MAX_S) if excess_s > 0 else 0.0


def count_write_frames(arrivals: Arrivals) -> int:
    """Return the number of frames that contain a client's write, or a copy of one."""
    count = 0
    for frame in arrivals.frames:
        count += not _PEER_WRITES.isdisjoint(map(type, frame.messages))
    for _, requests in arrivals.requests:
        count += any(isinstance(request, ClientPut) for request in requests)
    return count


def split_off_acks(
    arrivals: Arrivals, is_unanswered: Callable[[int], bool]
) -> tuple[Arrivals, Arrivals]:
    """Return the acknowledgments that clients are waiting for, and all other input.

    Only the first acknowledgment of each request is split off. The last one can trim an idempotency
    log, and one that comes with a report can start another round, both of which need a commit.
    """
    ack_frames: list[PeerFrame] = []
    other_frames: list[PeerFrame] = []
    acked: set[int] = set()
    for frame in arrivals.frames:
        acks: list[PeerMessage] = []
        others: list[PeerMessage] = []
        for message in frame.messages:
            if (
                (type(message) is ReplicaPutAck and not message.except_indices)
                or type(message) is KeyAccepted
            ) and (message.id not in acked and is_unanswered(message.id)):
                acked.add(message.id)
                acks.append(message)
            else:
                others.append(message)
        if acks:
            ack_frames.append(replace(frame, messages=acks))
        if others or not acks:
            other_frames.append(replace(frame, messages=others))
    return Arrivals(frames=ack_frames), arrivals._replace(frames=other_frames)


def join(first: Arrivals, second: Arrivals) -> Arrivals:
    """Return the input that one poll would have returned in place of these two."""
    return Arrivals(
        [*first.links, *second.links],
        [*first.frames, *second.frames],
        [*first.requests, *second.requests],
    )
