"""One line that sums up how the copies of a key compare."""

from collections.abc import Sequence

from kvctl.engine.key_copies import KeyCopies
from kvctl.text.node_names import join_with_and
from kvctl.text.plural import pluralize

NAMES_SHOWN_MAX = 4


def describe_verdict(copies: KeyCopies) -> str:
    """Put `copies.document.verdict` into words, as in `stale: n3 is missing a write`."""
    document = copies.document
    replicas = [copy for copy in document.nodes.values() if copy.role != "fallback"]
    behind = [copy.node for copy in replicas if copy.current is False]
    unread = f"{_names([copy.node for copy in copies.unread])} could not be read"
    caveat = f"; {unread}" if copies.unread else ""
    count = len(copies.versions)
    match document.verdict:
        case "concurrent":
            outcome = "which become siblings when they meet"
            if (together := max(map(len, copies.held.values()))) > 1:
                outcome = f"of which {together} are already siblings on one node"
            return f"conflict: {count} concurrent versions, {outcome}{caveat}"
        case "siblings":
            holders = [node for node in document.nodes if copies.held.get(node) == copies.versions]
            return f"conflict: {count} siblings on {_names(holders)}{caveat}"
        case "stale":
            verb = "is" if len(behind) == 1 else "are"
            missing = "the latest proposal" if document.linearizable else "a write"
            return f"stale: {_names(behind)} {verb} missing {missing}{caveat}"
        case "unknown":
            return f"unknown: {unread}"
        case "absent":
            return "absent: no node has a copy"
        case "converged":
            subject = "the only replica has"
            if len(replicas) > 1:
                subject = f"all {len(replicas)} replicas have"
            return f"converged: {subject} {_describe_content(copies)}{caveat}"


def _describe_content(copies: KeyCopies) -> str:
    if copies.document.linearizable:
        return "the latest proposal"
    if copies.versions:
        return "the latest version"
    return "the tombstone" if copies.merged.deleted else "the expired version"


def _names(nodes: Sequence[str]) -> str:
    if len(nodes) > NAMES_SHOWN_MAX:
        return pluralize(len(nodes), "node")
    return join_with_and(nodes)
