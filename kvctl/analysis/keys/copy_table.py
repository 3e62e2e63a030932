"""The table of `kvctl inspect KEY`, which the dashboard also shows."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from kvctl.analysis.keys.stored_records import (
    DOTS_SHOWN_MAX,
    FormatValue,
    describe_record,
    format_dots,
)
from kvctl.analysis.keys.write_clock import WriteClock, format_clock
from kvctl.engine.key_copies import KeyCopies, display_dot
from kvctl.schemas.copies import NodeCopy
from kvctl.text.node_names import join_with_and
from kvctl_node.causality.dvvset import EMPTY_OBJECT, Sibling, supersedes
from kvctl_node.membership.rebuild_reason import RebuildReason

HEADINGS = ("NODE", "ROLE", "CLOCK", "VERSION", "VALUE", "STORED IN", "COMPARISON")
FACT_SEPARATOR = "; "
"""The text between the facts of a comparison."""
PROPOSAL_NOTE = "each copy is a Paxos proposal, which may not be committed; only a read can tell"


class CopyRow(NamedTuple):
    """The cells for one version on one node, in the order of `HEADINGS`."""

    node: str
    role: str
    clock: str
    version: str
    value: str
    stored_in: str
    comparison: str


BLANK_ROW = CopyRow(*[""] * len(HEADINGS))


def copy_rows(copies: KeyCopies, copy: NodeCopy, format_value: FormatValue) -> Iterator[CopyRow]:
    """Yield a row for each version on one node. Only the first has the cells of the whole copy.

    A comparison is always true of the version in its row.
    """
    cells = _version_cells(copies, copy, format_value)
    comparisons = _row_comparisons(copies, copy, [version for version, _ in cells])
    row = CopyRow(
        copy.node, describe_role(copy), describe_clock(copy), "", "", copy.stored_in or "-", ""
    )
    for (version, value), comparison in zip(cells, comparisons, strict=True):
        yield row._replace(version=version, value=value, comparison=comparison)
        row = BLANK_ROW


def plain_rows(
    copies: KeyCopies, copy: NodeCopy, format_value: FormatValue
) -> Iterator[tuple[str, ...]]:
    """Yield the rows for scripts, which fill every cell, and mention neither clocks nor rebuilds.

    A concurrent version is reported as one that the copy lacks.
    """
    role, comparison = ", ".join(_role_facts(copy)), _compare(copies, copy, concurrent=())
    for version, value in _version_cells(copies, copy, format_value):
        yield copy.node, role, version, value, copy.stored_in or "-", comparison


def _version_cells(
    copies: KeyCopies, copy: NodeCopy, format_value: FormatValue
) -> list[tuple[str, str]]:
    if copy.result != "copy":
        return [("-", f"({copy.result})")]
    stored = copies.objects[copy.node]
    return describe_record(stored, copies.merged.context, copies.now_ms, format_value)


def describe_clock(copy: NodeCopy) -> str:
    """Format a copy's vector clock as `{n1:1 n4:1}`, or return `-` if it has none."""
    if not copy.clock:
        return "-"
    return format_clock(WriteClock(saw=dict(copy.clock), unseen=copy.unseen), separator=" ")


def describe_problem(copy: NodeCopy) -> str:
    """Say why a node's copy is unknown."""
    if copy.result == "no answer":
        return f"no answer from {copy.node}: {copy.problem}"
    return f"{copy.node} is unreadable: {copy.problem}"


def copy_notes(copies: KeyCopies) -> list[str]:
    """Name the nodes that lost data, and the versions that their nodes number differently."""
    nodes = copies.document.nodes.values()
    return [*(describe_rebuild(copy) for copy in nodes if copy.rebuilding), *_renamings(copies)]


def describe_rebuild(copy: NodeCopy) -> str:
    """Say why a node's copy is not authoritative. `copy.rebuilding` must be set."""
    if copy.state == "up":
        return f"{copy.node} is rebuilding this key's range: {copy.rebuilding}"
    return f"{copy.node} must rebuild this key's range: {copy.rebuilding}"


def _renamings(copies: KeyCopies) -> Iterator[str]:
    """Explain the dots that differ from those that `put` and `inspect --node` print."""
    holders: dict[tuple[tuple[str, int], tuple[str, int]], list[str]] = {}
    for node, stored in copies.objects.items():
        for sibling in stored.siblings:
            dots = display_dot(sibling, copies.merged.context), display_dot(sibling, stored.context)
            if dots[0] != dots[1]:
                holders.setdefault(dots, []).append(node)
    for (shown, own), nodes in list(holders.items())[:DOTS_SHOWN_MAX]:
        coordinator = copies.document.nodes.get(own[0])
        reason = "had no record of its earlier writes"
        if coordinator is None or coordinator.role == "fallback":
            reason = "is not a replica, and keeps no record after a handoff"
        yield (
            f"{format_dots([shown])} is called {format_dots([own])} on {join_with_and(nodes)}, "
            f"because {own[0]} {reason}"
        )


def describe_role(copy: NodeCopy) -> str:
    """Say why a node has a copy, and in what state the node is."""
    facts = _role_facts(copy)
    if copy.rebuilding:
        facts.append("wiped" if copy.rebuilding == RebuildReason.WIPED else "rebuilding")
    return ", ".join(facts)


def _role_facts(copy: NodeCopy) -> list[str]:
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
    return facts


def describe_comparison(copies: KeyCopies, copy: NodeCopy) -> str:
    """Say how a node's copy differs from the merge of all copies that were read."""
    return _compare(copies, copy, concurrent_dots(copies, copy))


def concurrent_dots(copies: KeyCopies, copy: NodeCopy) -> list[tuple[str, int]]:
    """Return the versions that conflict with a copy, and that no node holds together with it."""
    own = copies.held.get(copy.node, ())
    if not own:
        return []
    met = {item for held in copies.held.values() if set(own) <= set(held) for item in held}
    return [display_dot(item, copies.merged.context) for item in copies.versions if item not in met]


def _compare(copies: KeyCopies, copy: NodeCopy, concurrent: Sequence[tuple[str, int]]) -> str:
    if copy.current is None:
        return "unknown"
    if copy.current and not copy.versions:
        return "-"
    if copies.document.linearizable:
        return f"lacks ballot {copy.lacks[0][1]}" if copy.lacks else "highest ballot seen"
    if copy.current:
        return "newest seen" if copies.unread else "up to date"
    facts = []
    is_replaced = bool(copy.versions) and len(copy.superseded) == len(copy.versions)
    replaced = copies.objects[copy.node].siblings
    successors = _successors(copies, copy, replaced) if is_replaced else set()
    if successors:
        facts.append(_describe_successors(successors))
    elif copy.superseded:
        facts.append(f"{format_dots(copy.superseded)} superseded")
    return FACT_SEPARATOR.join([*facts, *_missing_facts(copy, concurrent, successors)])


def _row_comparisons(copies: KeyCopies, copy: NodeCopy, versions: Sequence[str]) -> list[str]:
    """Return the comparison for each row of a copy, given the rows' VERSION cells.

    A superseded version says so in its own row. What the copy lacks goes beside its first current
    version, or beside its last version if none is current.
    """
    superseded = {
        format_dots([dot]): sibling
        for sibling in copies.objects.get(copy.node, EMPTY_OBJECT).siblings
        if (dot := display_dot(sibling, copies.merged.context)) in copy.superseded
    }
    # The parts of a counter or a set share a row, so the comparison has to name them.
    if len(versions) == 1 or not superseded or not superseded.keys() <= set(versions):
        return [describe_comparison(copies, copy), *[""] * (len(versions) - 1)]
    facts: dict[str, list[str]] = {version: [] for version in versions}
    named: set[tuple[str, int]] = set()
    for version, sibling in superseded.items():
        successors = _successors(copies, copy, [sibling])
        facts[version].append(_describe_successors(successors))
        named |= successors
    current = next((version for version in versions if version not in superseded), versions[-1])
    facts[current] += _missing_facts(copy, concurrent_dots(copies, copy), named)
    return [FACT_SEPARATOR.join(facts[version]) for version in versions]


def _describe_successors(successors: Collection[tuple[str, int]]) -> str:
    return f"superseded by {format_dots(sorted(successors))}" if successors else "superseded"


def _missing_facts(
    copy: NodeCopy, concurrent: Sequence[tuple[str, int]], successors: Collection[tuple[str, int]]
) -> list[str]:
    """Name the versions that a copy lacks. Its `successors` have been named already."""
    facts = []
    if concurrent:
        facts.append(f"concurrent with {format_dots(concurrent)}")
    if others := [dot for dot in copy.lacks if dot not in successors and dot not in concurrent]:
        facts.append(f"lacks {format_dots(others)}")
    return facts


def _successors(
    copies: KeyCopies, copy: NodeCopy, replaced: Sequence[Sibling]
) -> set[tuple[str, int]]:
    """Return the versions that a copy lacks, and that have superseded all of `replaced`.

    A version does not count if some node holds it without having superseded them, because that
    shows that it is concurrent with them.
    """
    successors = set(copy.lacks)
    for other in copies.objects.values():
        held = {sibling.dot for sibling in other.siblings}
        if any(old.dot in held or not supersedes(other.context, old) for old in replaced):
            successors -= {display_dot(item, copies.merged.context) for item in other.siblings}
    return successors
