"""The warnings that `kvctl status` prints below its table, and that the dashboard shows."""

from __future__ import annotations

import os
from collections.abc import Iterable

import msgspec

from kvctl.engine.reports import ClusterStatus, NodeStatus
from kvctl.text.node_names import summarize_list

LOSS_WARNINGS = {
    "missing": "has lost data; run `kvctl recover` to restore it from lost+found",
    "unknown": "may have lost data; run `kvctl doctor` for details",
}
"""The warning about a node, by the state of its entry in `lost+found`."""
_DEAD_SIDECAR_NOTES = {
    "gateway": "the Redis gateway has died; run `kvctl up` to restart it",
    "http-gateway": "the HTTP gateway has died; run `kvctl up` to restart it",
    "autoscale": "autoscaling is enabled but the autoscaler has died; run `kvctl up` to restart it",
}
"""The note to print for each sidecar process that should be running but is not."""


class StatusWarning(msgspec.Struct, frozen=True):
    """A problem and its remedy. Dashboard recordings contain these, so never rename a field."""

    text: str
    node: str = ""
    """The node that has the problem, or "" if it is not about one node."""
    is_minor: bool = False
    """Whether only performance is affected."""
    node_state: str | None = None
    """The state that the node reported, "" if it did not respond, or None if that is unknown."""
    blocks_start: bool = False
    """Whether the node has exited, and the text says what to do before starting it again."""

    @property
    def loss(self) -> str:
        """The part of the text that warns of data loss, or ""."""
        return next((text for text in LOSS_WARNINGS.values() if text in self.text), "")

    @property
    def text_without_loss(self) -> str:
        """The other clauses of the text, or "" if it only warns of data loss."""
        clauses = self.text.replace(self.loss, "").split("; ")
        return "; ".join(clause for clause in clauses if clause)

    def __str__(self) -> str:
        return f"{self.node}: {self.text}" if self.node else self.text


def status_warnings(status: ClusterStatus, failing: Iterable[str] = ()) -> list[StatusWarning]:
    """Return the warnings about nodes and sidecars. `failing` describes the broken gateways."""
    splits = [status.split] if status.split else []
    return [
        *(StatusWarning(f"{text}; run `kvctl doctor` for the remedy") for text in splits),
        *(StatusWarning(node.reason, node.id) for node in status.nodes if node.reason),
        *(StatusWarning(note, is_minor=True) for note in _tcp_notes(status.nodes)),
        *(StatusWarning(_DEAD_SIDECAR_NOTES[name]) for name in status.missing),
        *(StatusWarning(f"{text}; run `kvctl doctor --fix` to restart it") for text in failing),
    ]


def merge_blocked(status: ClusterStatus, warnings: list[StatusWarning]) -> list[StatusWarning]:
    """Merge the identical warnings about blocked nodes, whose advice is long, for printing."""
    blocked = {node.id for node in status.nodes if node.snapshot and node.snapshot.blocked}
    by_text: dict[str, list[str]] = {}
    for warning in warnings:
        if warning.node in blocked:
            by_text.setdefault(warning.text, []).append(warning.node)
    return [
        *(warning for warning in warnings if warning.node not in blocked),
        *(StatusWarning(text, summarize_list(names)) for text, names in by_text.items()),
    ]


def _tcp_notes(nodes: Iterable[NodeStatus]) -> list[str]:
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
