"""What a bulk operation knows about a request whose outcome is unknown."""

from __future__ import annotations

from kvctl.client import GetResult, Pending
from kvctl.client.results import stored_object
from kvctl_node.causality.backup_restore import restore_tag
from kvctl_node.protocol.client_messages import ClientPut


class UnknownAttempt:
    """A write that may be stored on a single node."""

    def __init__(self, pending: Pending) -> None:
        assert isinstance(pending.request, ClientPut)
        self.request_id = pending.request.client, pending.request.sequence
        """The ID that the write's version has as `Sibling.request`."""
        self.receivers = set(filter(None, (pending.node, pending.unanswered_by, *pending.avoided)))
        self.rejected_by = set(pending.avoided) - {pending.unanswered_by, *pending.late}
        """The receivers that have replied that they did not store the write."""
        self.was_read = False
        """Whether any read has returned the write."""

    def on_read(self, result: GetResult) -> None:
        """Record whether a read of the key has returned the write."""
        tag = restore_tag(self.request_id)
        self.was_read |= any(
            sibling.request == self.request_id or sibling.actor.endswith(tag)
            for sibling in stored_object(result).siblings
        )
