"""The keys and commands that bring a node back."""

from __future__ import annotations

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView


def is_down(view: ClusterView, name: str) -> bool:
    """Return whether `name` is a node whose process has exited."""
    node = view.nodes.get(name)
    return node is not None and node.process in (ProcessStatus.DEAD, ProcessStatus.STOPPED)


def recovery_hint(view: ClusterView, selected: str) -> str:
    """Explain how to bring back a node that is down or paused, or return "" if none is.

    The hint gives a command rather than a key, because it stays while the selection moves.
    """
    for name in sorted(view.nodes, key=lambda name: name != selected):
        if is_down(view, name):
            return f"{name} is down: type `:start {name}`"
        if view.nodes[name].process is ProcessStatus.PAUSED:
            return f"{name} is paused: type `:resume {name}`"
    return ""
