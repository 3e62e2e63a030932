"""What the cluster's log has begun and not ended. This module performs no I/O.

Each method takes one step and returns the events to append, which have no time or number yet. A
step that has already been taken returns none, so any number of commands can notice the same thing.
These invariants follow:

* A fault has one `fault_set` event and one `fault_lifted` event.
* Until a hidden fault is revealed or ends, its only event has nothing but its ID and its times.
* A membership change has one `change_ended` event, which precedes the next request.
* A process has at most one `node_crashed` event.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from kvctl.engine.change_request import MembershipChange
from kvctl.engine.operator_events import (
    ChangeCanceled,
    ChangeEnded,
    ChangeRequested,
    FaultHidden,
    NodeCrashed,
)
from kvctl_node.protocol.events import FaultLifted, FaultSet, NodeEvent
from kvctl_node.protocol.link_fault import LinkFault, parse_fault_number

Events = Sequence[NodeEvent]


class Ledger(msgspec.Struct):
    """The open entries of one cluster's log."""

    faults_made: int = 0
    """The highest number in any fault's ID."""
    faults: dict[str, LinkFault] = {}
    """The faults that have not ended, in full even if they are hidden."""
    change: ChangeRequested | None = None
    crashed: dict[str, str] = {}
    """The nonce of each node's last process that crashed."""

    # ------------------------------------------------------------------ faults

    def inject(self, fault: LinkFault) -> Events:
        self.faults[fault.id] = fault
        self.faults_made = max(self.faults_made, parse_fault_number(fault.id))
        return [FaultHidden(fault.id, fault.expires_ms) if fault.hidden else FaultSet(fault)]

    def reveal_all(self, found: Iterable[LinkFault]) -> Events:
        """Describe the hidden faults. `found` are those that the nodes have."""
        self._adopt(found)
        return self._reveal(self.faults)

    def heal(self, fault_id: str, lifted: Collection[LinkFault]) -> Events:
        """End one fault, or all of them if the ID is empty.

        `lifted` are those that some node still had. Any other was deleted from the nodes' files.
        """
        self._adopt(lifted)
        hits = {fault.id: fault.hits for fault in lifted}
        deleted = {open_id for open_id in self.faults if fault_id in ("", open_id)} - hits.keys()
        return [*self._end(deleted, by="file"), *self._end(hits, by="command", hits=hits)]

    def end_with_node(self, ending: Collection[LinkFault]) -> Events:
        """End the faults whose last node is being removed."""
        self._adopt(ending)
        return self._end({fault.id for fault in ending}, by="removal")

    def expire(self, now_ms: int) -> Events:
        ids = [fault.id for fault in self.faults.values() if fault.has_expired(now_ms)]
        return self._end(ids, by="expired")

    def _adopt(self, active: Iterable[LinkFault]) -> None:
        """Open the faults whose injection was not recorded, because the command was interrupted."""
        for fault in active:
            self.faults.setdefault(fault.id, fault)

    def _reveal(self, ids: Collection[str]) -> Events:
        hidden = [fault for fault in self.faults.values() if fault.hidden and fault.id in ids]
        self.faults |= {fault.id: fault.revealed() for fault in hidden}
        return [FaultSet(replace(fault, hidden=msgspec.UNSET)) for fault in hidden]

    def _end(self, ids: Collection[str], *, by: str, hits: Mapping[str, int] = {}) -> Events:
        """End those of the faults that are open, which also reveals them."""
        events = list(self._reveal(ids))
        for fault in [fault for fault in self.faults.values() if fault.id in ids]:
            del self.faults[fault.id]
            events.append(
                FaultLifted(fault=fault.id, fault_kind=fault.kind, hits=hits.get(fault.id), by=by)
            )
        return events

    # ------------------------------------------------------------------ membership changes

    def request_change(self, change: MembershipChange, requested_by: str) -> Events:
        """Open a change. One that is still open was never accepted, or it would have ended."""
        ended = self.end_change("failed")
        self.change = ChangeRequested(
            joining=[spec.name for spec in change.joining],
            leaving=list(change.leaving),
            lost=change.gives_up,
            capacities=dict(change.capacities),
            requested_by=requested_by,
        )
        return [*ended, self.change]

    def cancel_change(self, requested_by: str) -> Events:
        return [ChangeCanceled(requested_by)]

    def settle_change(self, capacities: Mapping[str, float], *, is_partway: bool) -> Events:
        """End the open change, given the capacity of each member of a later, stable topology."""
        change = self.change
        if change is None:
            return []
        is_complete = (
            capacities.keys() >= set(change.joining)
            and capacities.keys().isdisjoint(change.leaving)
            and capacities.items() >= change.capacities.items()
        )
        outcome = "stopped" if is_partway else "rolled back"
        return self.end_change("completed" if is_complete else outcome)

    def end_change(self, outcome: str) -> Events:
        change, self.change = self.change, None
        return [] if change is None else [ChangeEnded(outcome)]

    # ------------------------------------------------------------------ crashes

    def notice_crashes(self, by_nonce: Mapping[str, NodeCrashed]) -> Events:
        new = {
            nonce: crash
            for nonce, crash in by_nonce.items()
            if self.crashed.get(crash.member) != nonce
        }
        self.crashed |= {crash.member: nonce for nonce, crash in new.items()}
        return list(new.values())
