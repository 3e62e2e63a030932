"""The adoption of a peer's GC marks and range losses at the end of an exchange.

A new disk took no part in earlier GC rounds, but its records reflect them once it has streamed. It
needs the watermarks and losses to be a witness in a stale-disk check, and the consent marks to keep
its records if it is wrongly taken for stale (see `replica.gc_marks`).
"""

from kvctl_node.protocol.repair_messages import MerkleReply
from kvctl_node.replication.replica.local_replica import Replica


def adopt_watermarks(replica: Replica, closing: MerkleReply) -> None:
    """Raise this disk's marks to those in a peer's reply to the closing query."""
    marks, authority = replica.marks, replica.authority
    if closing.reap_watermark_ms > marks.read().reap_consent_ms:
        # This disk has missed a reap, so its old records do not match the new watermark.
        authority.mark_incomplete(authority.rebuilding)
    authority.losses.adopt(closing.losses)
    marks.advance_reap_watermark(closing.reap_watermark_ms)
    # While a rebuilding partition still counts as complete, the disk keeps its own consent mark.
    # The first test above needs it to detect a missed reap in the exchanges with other peers.
    if authority.complete.isdisjoint(authority.rebuilding):
        marks.advance_reap_consent(closing.reap_consent_ms)
    marks.advance_prune_consent(closing.prune_consent_ms, closing.pruned_length)
    marks.advance_prune_watermark(closing.prune_watermark_ms)
