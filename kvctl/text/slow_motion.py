"""What the CLI and the dashboard say about slow motion."""

from __future__ import annotations

from collections.abc import Mapping

from kvctl.text.node_names import format_names
from kvctl_node.protocol.status import NodeSnapshot

_EFFECTS = (
    "slow motion is on: a recovery takes up to 15s, during which data has fewer copies and a "
    "rebuilding node counts toward no read quorum"
)
HOW_TO_END = "press Z in a dashboard to end it"
TIMEOUT_CLAUSE = f"; slow motion is on and delays recovery ({HOW_TO_END})"
"""The end of the message of a wait for a recovery that times out during slow motion."""


def describe_unpaced(snapshots: Mapping[str, NodeSnapshot]) -> str:
    """Name the nodes whose release has no slow motion, or return "" if there are none."""
    names = [name for name, snapshot in snapshots.items() if snapshot.slow_motion is None]
    if not names:
        return ""
    subject = "it runs" if len(names) == 1 else "they run"
    return f"{format_names(names)} cannot slow down because {subject} an earlier release"


def slow_motion_note(snapshots: Mapping[str, NodeSnapshot]) -> str:
    """Say that slow motion is on, what it costs, and which nodes ignore it."""
    return "; ".join(filter(None, (_EFFECTS, describe_unpaced(snapshots))))
