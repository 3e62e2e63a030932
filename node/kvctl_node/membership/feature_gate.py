"""The switch that enables a new kind of data once every member supports it.

Nodes up to release 0.3.0 cannot decode an expiring version, and nodes up to 0.4.0 cannot decode a
counter or a set, so they could not replicate one. A node therefore accepts such writes only after
every member has reported support, or after a peer has reported that it saw them all do so. The
reports travel in probe responses. The decision is durable and final, so a member that is down later
does not disable the feature. Clock GC, whose queries are new in 0.6.0, is enabled the same way.

A founding member of a new cluster presumes that the others run the same release, so a new cluster
can use a feature before all of its nodes have started. It withdraws the presumption if a peer turns
out to be older, and never reports it as a decision.
"""

from __future__ import annotations

from kvctl_node.ports import StorageEngine
from kvctl_node.protocol.peer_messages import FeatureSupport
from kvctl_node.topology.active_ring import ActiveRing

_WAITING, _PRESUMED, _ENABLED = b"waiting", b"presumed", b"enabled"


class FeatureGate:
    """This node's decision on whether the cluster can use one feature."""

    def __init__(
        self, name: str, storage: StorageEngine, ring: ActiveRing, *, is_founder: bool
    ) -> None:
        """Create the gate, whose state is stored under the metadata key `name`.

        `is_founder` is true if this is the first start of one of the cluster's original members.
        """
        self._name = name
        self._storage = storage
        self._ring = ring
        self._supporters: set[str] = set()
        self._state = storage.metadata(name) or _WAITING
        if is_founder and self._state == _WAITING:
            self._set_state(_PRESUMED)

    @property
    def is_open(self) -> bool:
        """Whether this node accepts writes that use the feature."""
        return self._state != _WAITING or not self.waiting_for

    @property
    def waiting_for(self) -> list[str]:
        """The members that have not reported support since this node started."""
        return [peer for peer in self._ring.peers() if peer not in self._supporters]

    @property
    def report(self) -> FeatureSupport:
        """The state that this node reports to its peers."""
        return FeatureSupport.ENABLED if self._state == _ENABLED else FeatureSupport.SUPPORTED

    def on_report(self, peer: str, report: int) -> None:
        """Process the `FeatureSupport` value in a peer's probe response."""
        if self._state == _ENABLED:
            return
        if report == FeatureSupport.UNSUPPORTED:
            self._supporters.discard(peer)
            self._set_state(_WAITING)
            return
        self._supporters.add(peer)
        may_be_last = len(self._supporters) >= len(self._ring.map.members) - 1
        if report == FeatureSupport.ENABLED or (may_be_last and not self.waiting_for):
            self._set_state(_ENABLED)

    def _set_state(self, state: bytes) -> None:
        # With a full disk, the node rejects all puts, and a later report repeats the change.
        if state != self._state and self._storage.accepts_writes():
            self._state = state
            self._storage.set_metadata(self._name, state)
