"""Scans across a network partition, in which the client relays one side's responses to the other.

Each side of a partition has a quorum for some token ranges. They alternate all around the ring, so
neither side can finish a page, and a page for each run of ranges would take hundreds of requests.
A coordinator that misses a quorum therefore returns what it has read with its failure, as a
`Relay`. The client repeats the request with it on a node that did not respond:

    client ─▶ n1    reads n1 and n2          Failed(relay, silent: n3 n4 n5)
    client ─▶ n3    reads n3, n4 and n5,     ScanDone
                    and adds the relay

A page still needs R authoritative primaries of each range, all read during the request and under
one partition map. Only the path of their responses differs.

A range that one coordinator can serve on its own gets only that side's records, as a get does, so
the page does not depend on which side the client tried first. To serve a moving range, it also
needs a write quorum of the other replica set. Any other range may have been written with fallback
nodes on any side. It gets the records of all sides, and the page fails while the running nodes that
have not been read could form a write quorum. A complete scan merges all sides in every range.

A complete scan must read the primaries after the fallback nodes (see `scan`). When it reaches
another node, the relayed responses therefore stop counting, and the client returns to their side.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import msgspec

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.coordinator.scan_merge import position_of
from kvctl_node.errors import ProtocolError
from kvctl_node.ports import Position
from kvctl_node.protocol.peer_messages import ScanEntry
from kvctl_node.replication.replica.range_scan import END_OF_SCAN


class Relay(msgspec.Struct, array_like=True, frozen=True):
    """What the earlier coordinators of one page have read. Clients treat it as opaque bytes."""

    ring_hash: bytes = b""
    entries: Sequence[ScanEntry] = ()
    """The distinct records, in scan order. They are not merged, so a key can have several."""
    end: Position = END_OF_SCAN
    """The position up to which `entries` are complete."""
    unproven: dict[str, set[int]] = {}
    """For each node that counts toward R, the ranges in which it is not authoritative."""
    served: frozenset[int] = frozenset()
    """The ranges that a single coordinator could serve."""
    strays_read: frozenset[str] = frozenset()
    """The nodes that responded in the extra round of a complete scan."""

    def combine(
        self, own: Iterable[ScanEntry], served: Collection[int], horizon: Position | None
    ) -> list[ScanEntry]:
        """Return the records of a page, given a coordinator's `own` and the ranges it `served`."""
        relayed = [
            entry
            for entry in entries_before(self.entries, horizon)
            if entry.partition in self.served or entry.partition not in served
        ]
        return relayed + [entry for entry in own if entry.partition not in self.served]


NO_RELAY: Final = Relay()
_decoder: Final = msgspec.msgpack.Decoder(Relay)


def entries_before(entries: Sequence[ScanEntry], horizon: Position | None) -> Sequence[ScanEntry]:
    """Return the sorted `entries` that precede `horizon`, or all of them if it is None."""
    if horizon is None:
        return entries
    return entries[: bisect_left(entries, tuple(horizon), key=position_of)]


def fit_entries(
    copies: Iterable[ScanEntry], horizon: Position | None, bytes_max: int
) -> tuple[list[ScanEntry], Position]:
    """Return the distinct records in scan order, and the position up to which they are complete.

    The records end at the first key that begins after `bytes_max`.
    """
    entries: list[ScanEntry] = []
    size_bytes = 0
    for entry in sorted(dict.fromkeys(copies), key=position_of):
        if size_bytes >= bytes_max and entry.key != entries[-1].key:
            return entries, Position(entry.partition, entry.key)
        entries.append(entry)
        size_bytes += len(entry.key) + len(entry.content) + len(entry.recent)
    return entries, horizon or END_OF_SCAN


def decode_relay(data: bytes, ring_hash: bytes) -> Relay:
    """Return the relay in `data`, or `NO_RELAY` if it was read under another partition map.

    Raise `ProtocolError` if it is malformed.
    """
    try:
        relay = _decoder.decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ProtocolError(str(error)) from error
    for entry in relay.entries:
        decode_object(entry.content)
        decode_idempotency_log(entry.recent)
    return relay if relay.ring_hash == ring_hash else NO_RELAY
