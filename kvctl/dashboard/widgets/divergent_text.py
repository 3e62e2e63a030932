"""Text about the keys whose concurrent versions have not met, for the conflicts page and pane."""

from rich.text import Text

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.model.value_excerpts import excerpt_values
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.sibling_panes import summarize_value
from kvctl.text.dots import format_dot
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl.text.width import cell_width, fit_to_width

DIVERGED = "diverged"
"""The mark of a divergent key."""
VALUE_WIDTH_MIN = 12


def describe_search_limits(view: ClusterView) -> str:
    """Say why the list of divergent keys may be incomplete, or return "" if it is complete."""
    report, limits = view.divergent_keys, []
    if report.has_more:
        limits.append(f"only {len(report.keys)} are listed")
    if report.ranges_pending:
        limits.append(f"{pluralize(report.ranges_pending, 'range')} still to compare")
    if report.unread:
        limits.append(f"{format_names(report.unread)} could not be read")
    return "; ".join(limits)


def divergent_lines(conflict: KeyConflict, width: int, height: int) -> list[Text]:
    """Show which nodes hold each version in at most `height` lines, with advice if it fits."""
    versions = conflict.versions
    heading = Text.assemble(
        ("The replicas have diverged", WARN),
        f": no node holds {'both' if len(versions) == 2 else f'all {len(versions)}'} "
        "concurrent versions.",
    )
    advice = [
        Text("They become siblings, which you can resolve, once the nodes exchange them.", DIM),
        key_hints(("I", "show each node's copy")),
    ]
    table = _version_table(versions, width)
    if len(table) + len(advice) + 3 <= height:
        return [heading, Text(), *table, Text(), *advice]
    if len(table) + 1 > height:
        shown = max(1, height - 3)
        more = Text(f"and {len(versions) - shown} more  ", DIM) + advice[-1]
        table[1 + shown :] = [more]
    return [heading, *table]


def _version_table(versions: tuple[SiblingVersion, ...], width: int) -> list[Text]:
    dots = _padded(["VERSION", *(format_dot(version.dot) for version in versions)])
    holders = _padded(["HELD BY", *(format_names(version.holders) for version in versions)])
    values = _value_cells(versions, max(VALUE_WIDTH_MIN, width - cell_width(dots[0] + holders[0])))
    rows = ["".join(cells) for cells in zip(dots, holders, ["VALUE", *values], strict=True)]
    return [Text(rows[0], "bold"), *map(Text, rows[1:])]


def _padded(cells: list[str]) -> list[str]:
    width = max(map(cell_width, cells)) + 2
    return [fit_to_width(cell, width) for cell in cells]


def _value_cells(versions: tuple[SiblingVersion, ...], width: int) -> list[str]:
    """Show plain values from where they differ, and summarize tombstones, counters and sets."""
    plain = {
        version.dot: version.value.encode()
        for version in versions
        if version.value is not None and version.type == "value"
    }
    excerpts = excerpt_values(plain.values(), width).texts if plain else {}
    return [
        excerpts[plain[version.dot]] if version.dot in plain else summarize_value(version)
        for version in versions
    ]


def describe_further_versions(siblings: KeyConflict, view: ClusterView) -> str:
    """Count the concurrent versions that have not met a key's siblings, or return ""."""
    known = {version.dot for version in siblings.versions}
    further = [
        version
        for conflict in view.divergent_keys.keys
        if conflict.key == siblings.key
        for version in conflict.versions
        if version.dot not in known
    ]
    if not further:
        return ""
    holders = format_names({node for version in further for node in version.holders})
    return f"{DIVERGED}: {pluralize(len(further), 'more version')} on {holders}"
