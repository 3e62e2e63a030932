"""The table of `kvctl inspect KEY`, which the dashboard also shows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.analysis.stored_records import FormatValue, describe_record, format_dots
from kvctl.engine.key_copies import KeyCopies, display_dot
from kvctl.schemas.copies import NodeCopy
from kvctl_node.causality.dvvset import supersedes

HEADINGS = ("NODE", "ROLE", "VERSION", "VALUE", "STORED IN", "COMPARISON")
PROPOSAL_NOTE = "each copy is a Paxos proposal, which may not be committed; only a read can tell"


class CopyRow(NamedTuple):
    """The cells for one version on one node, in the order of `HEADINGS`."""

    node: str
    role: str
    version: str
    value: str
    stored_in: str
    comparison: str


def copy_rows(
    copies: KeyCopies, copy: NodeCopy, format_value: FormatValue, *, repeat: bool = False
) -> Iterator[CopyRow]:
    """Yield a row for each version on one node.

    Unless `repeat` is set, the cells that describe the whole copy appear only in the first row.
    """
    lines = [("-", f"({copy.result})")]
    if copy.result == "copy":
        stored = copies.objects[copy.node]
        lines = describe_record(stored, copies.merged.context, copies.now_ms, format_value)
    role, comparison = _describe_role(copy), describe_comparison(copies, copy)
    for index, (version, value) in enumerate(lines):
        if index == 0 or repeat:
            yield CopyRow(copy.node, role, version, value, copy.stored_in or "-", comparison)
        else:
            yield CopyRow("", "", version, value, "", "")


def describe_problem(copy: NodeCopy) -> str:
    """Say why a node's copy is unknown."""
    if copy.result == "no answer":
        return f"no answer from {copy.node}: {copy.problem}"
    return f"{copy.node} is unreadable: {copy.problem}"


def _describe_role(copy: NodeCopy) -> str:
    facts = []
    if copy.role in ("pending", "former"):
        facts.append(f"{copy.role} replica")
    elif copy.role != "fallback":
        facts.append(copy.role)
    elif not copy.hints:
        facts.append("not a replica")
    if copy.hints:
        facts.append(f"hint for {', '.join(copy.hints)}")
    if copy.dc:
        facts.insert(0, f"@{copy.dc}")
    if copy.state != "up":
        facts.append(copy.state)
    return ", ".join(facts)


def describe_comparison(copies: KeyCopies, copy: NodeCopy) -> str:
    """Say how a node's copy differs from the merge of all copies that were read."""
    if copy.current is None:
        return "unknown"
    if copy.current and not copy.versions:
        return "-"
    if copies.document.linearizable:
        return f"lacks ballot {copy.lacks[0][1]}" if copy.lacks else "highest ballot seen"
    if copy.current:
        return "newest seen" if copies.unread else "up to date"
    facts = []
    successors = _successors(copies, copy)
    if successors:
        facts.append(f"superseded by {format_dots(sorted(successors))}")
    elif copy.superseded:
        facts.append(f"{format_dots(copy.superseded)} superseded")
    if others := [dot for dot in copy.lacks if dot not in successors]:
        facts.append(f"lacks {format_dots(others)}")
    return "; ".join(facts)


def _successors(copies: KeyCopies, copy: NodeCopy) -> set[tuple[str, int]]:
    """Return the versions that have replaced all of a copy, or none if part of it is current.

    A version does not count if some node holds it without having superseded the copy, because that
    shows that the two are concurrent.
    """
    if not copy.versions or len(copy.superseded) < len(copy.versions):
        return set()
    successors, replaced = set(copy.lacks), copies.objects[copy.node].siblings
    for other in copies.objects.values():
        held = {sibling.dot for sibling in other.siblings}
        if any(old.dot in held or not supersedes(other.context, old) for old in replaced):
            successors -= {display_dot(item, copies.merged.context) for item in other.siblings}
    return successors
