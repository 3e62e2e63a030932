"""Node events, written as JSON lines to the node's event log and event socket.

    {"at": 1763878461123, "node": "n1", "generation": 4, "seq": 17, "kind": "hint_stored",
     "clock": {"n1": 17, "n3": 9}, "target": "n3", "count": 2, "queued": 2}

Every event has the first six fields. The remaining fields are informational, depend on the kind,
and are stored in `NodeEvent.fields`.

`EVENT_KINDS` lists every kind with a description. `kvctl events` accepts these kinds, and the
dashboard and the manual show the descriptions. A test checks the list against the places where
nodes record events.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kvctl_node.config.parsing import DECODE_ERRORS

_encode = msgspec.json.Encoder().encode


class NodeEvent(msgspec.Struct, frozen=True, tag="event"):
    """An event that a node logged. (generation, seq) orders the events of one node."""

    at_ms: int
    """The node's wall-clock time."""
    node: str
    generation: int
    """The number of times that the node has started."""
    seq: int
    """A sequence number that starts at 1 in each generation, so gaps reveal missed events."""
    kind: str
    fields: dict[str, Any] = {}
    """The fields specific to the event's kind, as plain data."""
    clock: dict[str, int] = {}
    """The event's vector clock (see `kvctl_node.protocol.event_clock`)."""

    def to_line(self) -> bytes:
        """Return the event as a JSON line, without the trailing newline."""
        return _encode(self.to_document())

    def to_document(self) -> dict[str, Any]:
        """Return the event as a flat dictionary, with the common fields first."""
        common = {
            "at": self.at_ms,
            "node": self.node,
            "generation": self.generation,
            "seq": self.seq,
            "kind": self.kind,
            "clock": self.clock,
        }
        # Unpack `common` twice, so that its fields come first and cannot be overridden.
        return {**common, **self.fields, **common}


_COMMON = frozenset(("at", "node", "generation", "seq", "kind", "clock"))


def read_event(line: bytes) -> NodeEvent | None:
    """Parse an event line. Return None if it is invalid, for example truncated by a full disk."""
    try:
        fields = msgspec.json.decode(line, type=dict[str, Any])
        common = {name: fields.pop(name) for name in _COMMON if name in fields}
        common["at_ms"] = common.pop("at", None)
        common["clock"] = _sanitize_clock(common.get("clock"))
        return msgspec.convert({**common, "fields": fields}, NodeEvent)
    except DECODE_ERRORS:
        return None


def _sanitize_clock(clock: object) -> dict[str, int]:
    """Return the entries of a raw event clock that map a node name to a positive count."""
    if not isinstance(clock, dict):
        return {}
    return {
        name: count
        for name, count in clock.items()
        if isinstance(name, str) and isinstance(count, int) and count > 0
    }


EVENT_KINDS: Final = {
    # keys
    "key_written": "coordinated a {op} of {key}",
    "writes_skipped": "coordinated writes that sampling left out of the event log: {count}",
    "copy_stored": "stored {key}, received from {peer}",
    "sibling_created": "has siblings for {key}",
    "siblings_settled": "no longer has siblings for {key}",
    "read_repaired": "started a read repair of {key} on {nodes}",
    "clock_truncated": "pruned the vector clock of {key}",
    "copy_lost": "discarded a corrupt record for {key}: {reason}",
    "requests_forgotten": "evicted {count} idempotency records for {key}",
    # requests
    "requests_failed": "failed {count} attempts ({rejected} rejected, {unknown} unknown): {cause}",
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
    "peer_late": "measured a round trip of {round_trip_ms} ms to {peer}, which is {pace}",
    "peer_prompt": "measured a round trip of {round_trip_ms} ms to {peer}, which is prompt again",
    "message_refused": "rejected a message from {peer}: {reason}",
    "was_stalled": "was stalled for {stalled_ms} ms",
    "clock_corrected": "adjusted its clock by {by_ms} ms",
    # topology
    "map_learned": "learned topology epoch {epoch} ({phase})",
    "change_taken_back": "rolled back the membership change: {why}",
    "map_chain_read": "read the topology history up to epoch {epoch}",
    "autoscale_decided": "logged an autoscaling decision ({action}): {why}",
    "map_forced": "was forced to adopt topology epoch {epoch}",
    "map_differs": "disagrees with {peer} about the topology at epoch {epoch}",
    "ring_differs": "disagrees with {peer} about the ring at epoch {epoch}",
    "gain_started": "started streaming {partitions} ranges from its peers",
    "gain_finished": "finished streaming its new ranges",
    "copies_brought_home": "finished handing off {count} records to the primary replicas",
    "quorum_changed": "changed its quorums to R={r} W={w} ({mode})",
    # disks
    "disk_is_new": "learned from {witness} that its disk was replaced",
    "disk_is_older": "learned from {witness} that its disk was restored to an older state",
    "rebuild_started": "started rebuilding {partitions} ranges from its peers: {reason}",
    "rebuild_finished": "finished rebuilding its ranges",
    "screening_started": "started checking its stale disk for keys that its peers have deleted",
    "screening_finished": "finished checking its stale disk and dropped {dropped} records",
    "scrub_records_kept": (
        "kept {count} records that may have been deleted, because the cluster clock was set back"
    ),
    "forgotten_copies_dropped": "dropped {count} records: {reason}",
    "table_quarantined": "found corruption in {tables}",
    "table_given_up": "discarded the unreadable parts of {tables}",
    "table_replaced": "replaced {tables} after corruption",
    "quarantine_kept": "cannot replace {tables} yet: {reason}",
    "scan_incomplete": "encountered corrupt data during a scan: {reason}",
    # injected faults
    "fault_set": "applied a fault ({fault_kind}) to {links}",
    "fault_lifted": "removed fault {fault}, which affected {hits} messages",
}
"""A description template for each event kind. The subject is the node; braces name fields."""
KEY_EVENTS: Final = frozenset(("key_written", "writes_skipped", "copy_stored"))
"""The kinds that report individual writes, which are sampled at a few per second under load."""
