"""Events: what happened inside a node, one JSON line each, in its file and on its event socket.

    {"at": 1763878461123, "node": "n1", "generation": 4, "seq": 17, "kind": "hint_stored",
     "clock": {"n1": 17, "n3": 9}, "target": "n3", "count": 2, "queued": 2}

The first six fields are the same for every event. What follows depends on its kind, is for people,
and stands in `fields`.

`EVENT_KINDS` lists the kinds and what each tells: `kvctl events` accepts them, the dashboard and
the manual say them. A test holds the list to the places where nodes record events.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kvctl_node.config.parsing import UNREADABLE

_encode = msgspec.json.Encoder().encode


class NodeEvent(msgspec.Struct, frozen=True, tag="event"):
    """Something a node told of itself. (generation, seq) orders the events of one node."""

    at_ms: int
    """Wall-clock time of the node."""
    node: str
    generation: int
    """Starts of the node."""
    seq: int
    """Counts from 1 in each generation, so a gap shows what was missed."""
    kind: str
    fields: dict[str, Any] = {}
    """What the kind adds, as plain data."""
    clock: dict[str, int] = {}
    """Node → how many of its events came before this or are it (`causality.trace_clock`)."""

    def to_line(self) -> bytes:
        """The JSON line, without its end."""
        return _encode(self.to_document())

    def to_document(self) -> dict[str, Any]:
        """The object of the line: the common fields first."""
        common = {
            "at": self.at_ms,
            "node": self.node,
            "generation": self.generation,
            "seq": self.seq,
            "kind": self.kind,
            "clock": self.clock,
        }
        # Twice: they stand first in the line, and no other field can take their place.
        return {**common, **self.fields, **common}


_COMMON = frozenset(("at", "node", "generation", "seq", "kind", "clock"))


def read_event(line: bytes) -> NodeEvent | None:
    """An event from its line; None if it is none, as the end of a file on a full disk may be."""
    try:
        said = msgspec.json.decode(line, type=dict[str, Any])
        common = {name: said.pop(name) for name in _COMMON if name in said}
        common["at_ms"] = common.pop("at", None)
        common["clock"] = _counts(common.get("clock"))
        return msgspec.convert({**common, "fields": said}, NodeEvent)
    except UNREADABLE:
        return None


def _counts(clock: object) -> dict[str, int]:
    """A trace clock as it came, without whatever is no count of a node."""
    if not isinstance(clock, dict):
        return {}
    return {
        name: count
        for name, count in clock.items()
        if isinstance(name, str) and isinstance(count, int) and count > 0
    }


EVENT_KINDS: Final = {
    # a key
    "key_written": "coordinated a {op} of {key}",
    "writes_skipped": "coordinated writes that sampling left out of the event log: {count}",
    "copy_stored": "stored {key}, received from {peer}",
    "sibling_created": "has siblings for {key}",
    "siblings_settled": "no longer has siblings for {key}",
    "read_repaired": "started a read repair of {key} on {nodes}",
    "clock_truncated": "pruned the vector clock of {key}",
    "copy_lost": "discarded a corrupt record for {key}: {reason}",
    "requests_forgotten": "evicted {count} idempotency records for {key}",
    # hints
    "hint_stored": "stored {count} hints for {target} ({queued} pending)",
    "hint_delivered": "delivered {count} hints to {target} ({queued} pending)",
    "hint_dropped": "dropped {count} hints for {target}: {reason}",
    # anti-entropy
    "merkle_built": "built its Merkle tree ({keys} keys)",
    "merkle_round": "compared Merkle trees with {peer}: {state}",
    "keys_repaired": "repaired {count} keys with {peer}",
    "copies_proven": "verified {count} records rewritten after corruption",
    "tombstone_reaped": "garbage-collected {count} tombstones that all replicas had stored",
    # members
    "node_started": "started (generation {generation})",
    "member_suspected": "marked {member} suspect: {because}",
    "member_down": "marked {member} down",
    "member_alive": "marked {member} up",
    "member_refuted": "received a new heartbeat showing that {member} is up",
    "member_left": "learned that {member} left the cluster",
    "member_new_disk": "detected that {member} came back with a different disk",
    "removed_from_cluster": "was removed from the cluster",
    "removed_member_refused": "rejected {peer}, which was removed from the cluster",
    "peer_reachable": "can reach {peer}",
    "peer_unreachable": "cannot reach {peer}: {reason}",
    "message_refused": "rejected a message from {peer}: {reason}",
    "was_stalled": "was stalled for {stalled_ms} ms",
    "clock_corrected": "adjusted its clock by {by_ms} ms",
    # the map of the cluster
    "map_learned": "learned topology epoch {epoch} ({phase})",
    "change_taken_back": "rolled back the membership change: {why}",
    "map_chain_read": "read the topology history up to epoch {epoch}",
    "autoscale_decided": "logged an autoscaling decision ({action}): {why}",
    "map_forced": "was forced to adopt topology epoch {epoch}",
    "map_differs": "disagrees with {peer} about the topology at epoch {epoch}",
    "ring_differs": "disagrees with {peer} about the ring at epoch {epoch}",
    "gain_started": "started streaming {partitions} ranges from its peers",
    "gain_finished": "finished streaming its new ranges",
    "copies_brought_home": "dropped {count} records handed off to the primary replicas",
    "quorum_changed": "changed its quorums to R={r} W={w} ({mode})",
    # disks
    "disk_is_new": "learned from {witness} that its disk was replaced",
    "disk_is_older": "learned from {witness} that its disk was restored to an older state",
    "rebuild_started": "started rebuilding {partitions} ranges from its peers: {reason}",
    "rebuild_finished": "finished rebuilding its ranges",
    "screening_started": "started checking its stale disk for keys that its peers have deleted",
    "screening_finished": "finished checking its stale disk and dropped {dropped} records",
    "forgotten_copies_dropped": "dropped {count} records: {reason}",
    "table_quarantined": "found corruption in {tables}",
    "table_given_up": "is rebuilding the unreadable parts of {tables} from its peers",
    "table_replaced": "replaced {tables} after corruption",
    "quarantine_kept": "cannot replace {tables} yet: {reason}",
    "scan_incomplete": "encountered corrupt data during a scan: {reason}",
    # faults made with kvctl
    "fault_set": "applied a fault ({fault_kind}) to {links}",
    "fault_lifted": "removed fault {fault}, which affected {hits} messages",
}
"""Kind → what the node did or saw, as a sentence without its name. Braces name fields of the event.
"""
KEY_EVENTS: Final = frozenset(("key_written", "writes_skipped", "copy_stored"))
"""Told of single writes, though only of a few a second when there are many."""
