"""The switch that enables expiry once every member supports it.

Nodes up to release 0.3.0 cannot decode an expiring version, so they could not replicate it. A node
therefore accepts puts with an expiry only after every member has reported support, or after a peer
has reported that it saw them all do so. The reports travel in probe responses. The decision is
durable and final, so a member that is down later does not disable expiry.

A founding member of a new cluster presumes that the others run the same release, so a new cluster
can use expiry before all of its nodes have started. It withdraws the presumption if a peer turns
out to be older, and never reports it as a decision.
"""

from __future__ import annotations

from typing import Final

from kvctl_node.ports import StorageEngine
from kvctl_node.protocol.peer_messages import ExpirySupport
from kvctl_node.topology.active_ring import ActiveRing

METADATA_KEY: Final = "expiry"
_WAITING, _PRESUMED, _ENABLED = b"waiting", b"presumed", b"enabled"


class ExpiryGate:
    """This node's decision on whether the cluster can store expiring versions."""

    def __init__(self, storage: StorageEngine, ring: ActiveRing, *, is_founder: bool) -> None:
        """Create the gate.

        `is_founder` is true if this is the first start of one of the cluster's original members.
        """
        self._storage = storage
        self._ring = ring
        self._supporters: set[str] = set()
        self._state = storage.metadata(METADATA_KEY) or _WAITING
        if is_founder and self._state == _WAITING:
            self._set_state(_PRESUMED)

    @property
    def is_open(self) -> bool:
        """Whether this node accepts puts with an expiry."""
        return self._state != _WAITING or not self.waiting_for

    @property
    def waiting_for(self) -> list[str]:
        """The members that have not reported support since this node started."""
        return [peer for peer in self._ring.peers() if peer not in self._supporters]

    @property
    def report(self) -> ExpirySupport:
        """The state that this node reports to its peers."""
        return ExpirySupport.ENABLED if self._state == _ENABLED else ExpirySupport.SUPPORTED

    def on_report(self, peer: str, report: int) -> None:
        """Process the `ExpirySupport` value in a peer's probe response."""
        if self._state == _ENABLED:
            return
        if report == ExpirySupport.UNSUPPORTED:
            self._supporters.discard(peer)
            self._set_state(_WAITING)
            return
        self._supporters.add(peer)
        if report == ExpirySupport.ENABLED or not self.waiting_for:
            self._set_state(_ENABLED)

    def _set_state(self, state: bytes) -> None:
        # With a full disk, the node rejects all puts, and a later report repeats the change.
        if state != self._state and self._storage.accepts_writes():
            self._state = state
            self._storage.set_metadata(METADATA_KEY, state)
