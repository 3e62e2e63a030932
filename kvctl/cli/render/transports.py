"""Explanations of why a command reached nodes over TCP."""

from __future__ import annotations

import os
from collections.abc import Iterable

from kvctl.engine.reports import NodeStatus
from kvctl.text.node_names import summarize_list


def tcp_notes(nodes: Iterable[NodeStatus]) -> list[str]:
    """Return one note, with a remedy, for each reason that a Unix socket was not used."""
    by_reason: dict[str, list[str]] = {}
    for node in nodes:
        if node.transport == "tcp":
            by_reason.setdefault(_reason(node), []).append(node.id)
    return [
        f"using TCP instead of a Unix socket for {summarize_list(names)}: {reason}"
        for reason, names in by_reason.items()
    ]


def _reason(node: NodeStatus) -> str:
    if os.environ.get("KVCTL_TRANSPORT") == "tcp":
        return "KVCTL_TRANSPORT is set to tcp"
    if node.snapshot is not None and node.snapshot.transport.tcp_reason:
        return node.snapshot.transport.tcp_reason
    return (
        "this command cannot find the socket; if that persists, run it as the node's user and with "
        "the same /tmp, or restart the node"
    )
