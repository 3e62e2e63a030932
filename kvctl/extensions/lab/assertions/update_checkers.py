"""Checkers for a key whose writes are all increments, or all updates of a set.

Such updates merge instead of superseding each other, so the register checkers do not apply. As in
those checkers, every reported violation is certain:

* A total must include each increment that was acknowledged before the read began. It may include
  any other increment that was not rejected.
* A set must have each element whose add was acknowledged before the read began, unless a remove
  may have followed that add. It must not have a dot that an acknowledged remove superseded.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.lab.assertions.client_request_log import ClientLog, LoggedWrite
from kvctl.extensions.lab.assertions.convergence import decode_record
from kvctl.extensions.lab.assertions.results import integer_value
from kvctl.extensions.lab.steps.record_text import format_bytes
from kvctl_node.causality.crdt import elements_of
from kvctl_node.causality.dvvset import StoredObject, decode_context
from kvctl_node.protocol.client_messages import ClientUpdate, GetDone, PutDone, UpdateOperation


class _Read(NamedTuple):
    """A client's read, or the final state of the replicas."""

    stored: StoredObject
    began: int
    ended: int
    subject: str
    """The start of a clause about the read, such as `ann read`."""


_Update = tuple[ClientUpdate, LoggedWrite]


def check_updates(
    log: ClientLog, key: bytes, guarantee: Guarantee, final: StoredObject | None
) -> list[str] | None:
    """Describe each violation of a guarantee, or return None if the history cannot be checked.

    The check applies to `final` if it is given, and otherwise to the clients' reads.
    """
    writes = [write for write in log.writes(key) if not write.is_rejected]
    updates = [(item.request, item) for item in writes if isinstance(item.request, ClientUpdate)]
    kinds = {update.operation == UpdateOperation.INCREMENT for update, _ in updates}
    if len(updates) < len(writes) or len(kinds) > 1 or guarantee is Guarantee.MONOTONIC_READS:
        return None
    end = log.logical_time + 1
    reads = (
        _client_reads(log, key) if final is None else [_Read(final, end, end, "the replicas hold")]
    )
    checks = {
        Guarantee.DURABILITY: [_wrong_total] if True in kinds else [_missing_elements],
        Guarantee.DELETES: [] if True in kinds else [_removed_elements],
        Guarantee.RECENCY: [_wrong_total]
        if True in kinds
        else [_missing_elements, _removed_elements],
    }[guarantee]
    return [text for read in reads for check in checks for text in check(updates, read)]


def _client_reads(log: ClientLog, key: bytes) -> list[_Read]:
    return [
        _Read(decode_record(reply.reply.content), logged.at, reply.at, f"{logged.client} read")
        for logged in log.requests
        if logged.request.key == key
        and (reply := log.replies.get(logged.request.id)) is not None
        and isinstance(reply.reply, GetDone)
    ]


def _wrong_total(updates: Sequence[_Update], read: _Read) -> Iterator[str]:
    certain = sum(update.by for update, write in updates if write.is_acked_before(read.began))
    possible = [
        update.by
        for update, write in updates
        if write.sent_at < read.ended and not write.is_acked_before(read.began)
    ]
    lowest = certain + sum(by for by in possible if by < 0)
    highest = certain + sum(by for by in possible if by > 0)
    total = integer_value(read.stored)
    if total is not None and not lowest <= total <= highest:
        yield f"{read.subject} {total} after increments that total {certain} were acknowledged"


def _missing_elements(updates: Sequence[_Update], read: _Read) -> Iterator[str]:
    required = {
        element
        for add, write in updates
        if add.operation == UpdateOperation.ADD and write.is_acked_before(read.began)
        for element in add.elements
        if not any(
            remove.operation == UpdateOperation.REMOVE
            and element in remove.elements
            and other.sent_at < read.ended
            and not other.is_acked_before(write.sent_at)
            for remove, other in updates
        )
    }
    for element in sorted(required - elements_of(read.stored.siblings)):
        yield f"{read.subject} a set without {format_bytes(element)} after its add was acknowledged"


def _removed_elements(updates: Sequence[_Update], read: _Read) -> Iterator[str]:
    returned = {
        sibling.value
        for remove, write in updates
        if remove.operation == UpdateOperation.REMOVE
        and write.is_acked_before(read.began)
        and isinstance(write.reply, PutDone)
        for sibling in read.stored.siblings
        if sibling.value in remove.elements
        and decode_context(write.reply.context).covers(*sibling.dot)
    }
    for text in sorted(map(format_bytes, returned)):
        yield f"{read.subject} a set with {text} after its remove was acknowledged"
