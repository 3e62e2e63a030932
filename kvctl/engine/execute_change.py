"""Running a membership change from start to finish, on any engine."""

import warnings

from kvctl.engine.change_request import MembershipChange
from kvctl.engine.protocols import Membership

REBALANCE_TIMEOUT_S = 600.0
"""The maximum time to wait for a membership change to complete."""


def execute_change(
    members: Membership, change: MembershipChange, *, timeout_s: float, stacklevel: int
) -> None:
    """Begin a change, and wait until it is complete. `timeout_s` limits the wait for it to begin.

    Raises `LastCopyError` if the change may discard the last copy of some data, unless it is
    forced. Otherwise, warns at `stacklevel` of what a force-removal may cost.
    """
    if change.gives_up:
        cost = members.cost(change)
        if not change.by_force:
            cost.reject_loss()
        for message in filter(None, (cost.running_warning("lost=True"), *cost.warnings())):
            warnings.warn(message, stacklevel=stacklevel)
    plan = members.begin(change, timeout_s=timeout_s)
    for _ in members.follow(change, plan, timeout_s=REBALANCE_TIMEOUT_S):
        pass
