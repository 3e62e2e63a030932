"""What this node has done for a change of owners, as it reports it to whoever drives the change."""

from __future__ import annotations

import msgspec

from kvctl_node.replication.bootstrap.rebuild import Filling
from kvctl_node.replication.handoff.cleanup import StrayCopies
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica


class OwnProgress(msgspec.Struct, frozen=True):
    """Read from the parts that do the work."""

    replica: Replica
    filling: Filling
    handoff: HintedHandoff
    strays: StrayCopies

    @property
    def is_whole(self) -> bool:
        return self.replica.all_authoritative and not self.filling.moving

    @property
    def is_drained(self) -> bool:
        """The new owners already have what it holds as an old owner; otherwise the reads would not
        have switched."""
        return self.handoff.count == 0 and self.strays.is_clean
