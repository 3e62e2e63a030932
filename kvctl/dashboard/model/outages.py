"""Why a node does not respond, and the keys and commands that bring it back."""

from __future__ import annotations

from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView


class Outage(NamedTuple):
    """The cause of an outage, and the key and the command that end it, if any do."""

    reason: str
    key: str = ""
    verb: str = ""


_OUTAGES = {
    ProcessStatus.DEAD: Outage("process exited", "R", "start"),
    ProcessStatus.STOPPED: Outage("stopped", "R", "start"),
    ProcessStatus.PAUSED: Outage("paused", "P", "resume"),
    ProcessStatus.RUNNING: Outage("running, but not responding", "R", "restart"),
}


def outage(view: ClusterView, name: str) -> Outage | None:
    """Return a node's outage, with the reason that `kvctl status` gives, or None if it has none."""
    node = view.nodes[name]
    if node.process is None or node.answers:
        return None
    known = _OUTAGES[node.process]
    for warning in view.warnings.get(name, ()):
        text = warning.text_without_loss  # The list of faults has a separate entry for data loss.
        if not text:
            continue
        if node.process in (ProcessStatus.STOPPED, ProcessStatus.PAUSED):
            return known._replace(reason=f"{known.reason}; {text}")
        return Outage(text) if warning.blocks_start else known._replace(reason=text)
    return known


def is_down(view: ClusterView, name: str) -> bool:
    """Return whether `name` is a node whose process has exited."""
    node = view.nodes.get(name)
    return node is not None and node.process in (ProcessStatus.DEAD, ProcessStatus.STOPPED)


def recovery_hint(view: ClusterView, selected: str) -> str:
    """Explain how to bring back a node that is down or paused, or return "" if none is.

    The hint gives a command rather than a key, because it stays while the selection moves.
    """
    for name in sorted(view.nodes, key=lambda name: name != selected):
        found = outage(view, name)
        if found and found.verb in ("start", "resume"):
            state = "down" if is_down(view, name) else "paused"
            return f"{name} is {state}: type `:{found.verb} {name}`"
    return ""
