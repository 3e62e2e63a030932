"""The witness's side of the stale-disk check: reporting which of another disk's records to drop.

`verdicts` defines when a record is *obsolete*.

A node is a witness for the partitions that are complete on its disk (`replica.authority`), even
during its own check. If its own record of a key is unverified or corrupt, it never reports that key
as obsolete. It does not report the key's partition as current either, so that the stale node also
asks the other replicas.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_context, decode_object
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Instant, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import WitnessQuery, WitnessReply
from kvctl_node.replication.bootstrap.verdicts import DiskAge, Evidence, is_obsolete
from kvctl_node.replication.replica.gc_marks import GcMarks
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active_ring import ActiveRing


def is_rewriting(storage: StorageEngine) -> bool:
    """Return whether the storage engine is about to determine which unreadable data is lost.

    A rewrite that fails, for example for lack of space, may never finish.
    """
    return storage.corrupt_partitions() is None and not storage.stats().background_error


class Witness(msgspec.Struct, frozen=True):
    """The responder for the stale-disk checks of other nodes."""

    ring: ActiveRing
    replica: Replica
    outbox: Outbox

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {WitnessQuery: self.on_query}

    def on_query(self, sender: str, message: WitnessQuery, now: Instant) -> None:
        """Report which records on the sender's stale disk have been reaped or pruned here."""
        ring, storage, authority = self.ring, self.replica.storage, self.replica.authority
        marks, current = self.replica.marks.read(), authority.current_partitions()
        # After a reap without consent marks, even intact disks would seem out of date.
        complete = authority.complete if marks.has_reap_consent else current
        is_witness = all(ring.map.partition_of(key) in complete for key, _ in message.records)
        records = message.records if is_witness else ()
        try:
            obsolete = [
                self._is_obsolete(key, decode_context(context), message, marks)
                for key, context in records
            ]
        except CorruptRecordError:
            return  # The sender repeats its query.
        holes = storage.corrupt_partitions()  # The verdicts may have revealed new ones.
        response = WitnessReply(
            message.id,
            ring.map.epoch,
            marks.reap_watermark_ms,
            tuple(obsolete),
            marks.pruned_through_ms,
            marks.untrusted_through_ms,
            tuple(sorted(complete)),
            () if holes is None else tuple(sorted(current - holes)),
        )
        self.outbox.send(sender, response)

    def _is_obsolete(
        self, key: bytes, stale: CausalContext, query: WitnessQuery, marks: GcMarks
    ) -> bool:
        """Return whether the record is obsolete. Raise `CorruptRecordError` during a rewrite."""
        replica, partition = self.replica, self.ring.map.partition_of(key)
        if key in replica.authority.unverified_keys:
            return False
        try:
            record = replica.storage.get(partition, key)
        except CorruptRecordError:
            if is_rewriting(replica.storage):
                raise
            return False
        evidence = Evidence(
            stale=stale,
            disk=DiskAge(query.reap_consent_ms, query.prune_consent_ms, query.predates_clock_gc),
            held=None if record is None else decode_object(record.content),
            marks=marks,
            clock_entries=replica.limits.clock_entries,
            loss_ms=replica.authority.losses.of([partition]).get(partition, 0),
            disk_loss_ms=query.losses.get(partition, 0),
        )
        return is_obsolete(evidence)
