"""This node's streaming and decommission progress, as reported to the driver of a change."""

import msgspec

from kvctl_node.replication.bootstrap.streaming_tracker import StreamingTracker
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.handoff.stray_cleanup import StrayCleanup
from kvctl_node.replication.replica.local_replica import Replica


class StreamingProgress(msgspec.Struct, frozen=True):
    """A `ChangeProgress` that reads its values from the components that do the work."""

    replica: Replica
    streaming_tracker: StreamingTracker
    handoff: HintedHandoff
    stray_cleanup: StrayCleanup

    @property
    def is_caught_up(self) -> bool:
        authority = self.replica.authority
        return authority.all_authoritative and not (
            authority.voting.suspended or self.streaming_tracker.streaming
        )

    @property
    def is_drained(self) -> bool:
        """Whether all hints and stray records have been handed off.

        The node's own former ranges need no check: reads switch only after the new replicas have
        streamed them from this node.
        """
        return self.handoff.count == 0 and self.stray_cleanup.is_clean
