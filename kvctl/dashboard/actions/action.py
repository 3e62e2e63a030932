"""An action: a change to the cluster from the dashboard, with the equivalent command.

It is a value: the words of its command, the function to call, and the nodes or links that it takes
away. So it can be shown first, evaluated (`worsened`), run in a thread, and undone.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kvctl.analysis.availability import describe_side, outlook_of
from kvctl.analysis.model.observation import ProcessWord
from kvctl.analysis.model.state import ClusterView
from kvctl.schemas.faults import ClusterOutlook
from kvctl.text.width import cut_middle, steady
from kvctl_node.config import QuorumConfig

if TYPE_CHECKING:
    from kvctl.api import Cluster

BRIEF_WIDTH = 40


class ActionResult(NamedTuple):
    """The result of an action."""

    sentence: str
    undo: Action | None = None
    """The action that undoes it."""
    final: str = ""
    """Why its change cannot be undone, "" if it can, or if it made none."""
    then: Action | None = None
    """The action to confirm next: this one only made its plan."""
    processes: Mapping[str, ProcessWord] = {}
    """Node → the state of its process now."""


class Action(NamedTuple):
    """A change to the cluster, or a read."""

    words: tuple[str, ...]
    """The equivalent command, without `kvctl`; () if there is none."""
    perform: Callable[[Cluster], ActionResult]
    """Blocks; raises `StoreError`."""
    takes_nodes: frozenset[str] = frozenset()
    takes_links: frozenset[tuple[str, str]] = frozenset()
    quorum: QuorumConfig | None = None
    """The new quorum, if it changes."""
    preview: tuple[str, ...] = ()
    """Its effects, which a person has to confirm."""
    typed: str = ""
    """The text that a person has to type to confirm."""
    only_reads: bool = False
    """Whether a read-only dashboard may do it."""


def brief_text(text: str) -> str:
    """A key or a value for a sentence, shortened in its middle."""
    return cut_middle(steady(text[:BRIEF_WIDTH] + text[BRIEF_WIDTH:][-BRIEF_WIDTH:]), BRIEF_WIDTH)


# ---------------------------------------------------------------- what an action would do


def worsened(view: ClusterView, action: Action) -> ClusterOutlook | None:
    """The outlook after the action, if it makes ranges lose their write quorum or all reads."""
    before = outlook_of(view)
    after = outlook_of(
        view, without=action.takes_nodes, cut=action.takes_links, quorum=action.quorum
    )
    if before is None or after is None:
        return None
    is_worse = after.no_write > before.no_write or after.no_read > before.no_read
    return after if is_worse else None


def consequences(after: ClusterOutlook) -> list[str]:
    """What would still work after an action, on each side."""
    total, lines = after.partitions, []
    if after.no_write:
        lines.append(f"{after.no_write} of {total} ranges would have no write quorum.")
    if after.no_read:
        lines.append(f"{after.no_read} of {total} ranges would have no read quorum.")
    return lines + (
        [describe_side(side) for side in after.sides] or ["No nodes would be available."]
    )
