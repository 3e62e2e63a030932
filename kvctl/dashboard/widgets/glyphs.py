"""Symbols and colors for nodes and their states.

No information depends on color alone. Each state has a glyph and a letter, and each node has a
symbol that the ring uses when colors are unavailable.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.analysis.model.state import Condition
from kvctl.text.width import steady, width_of

NODE_COLORS = (
    "#4e9bff",
    "#b388ff",
    "#00c2d1",
    "#ff8ac4",
    "#d2a679",
    "#8fa8c8",
    "#6f7dff",
    "#7fe0d0",
    "#c9a0dc",
    "#b5b08a",
)
"""Node colors by configuration index, repeating after the last.

Green, amber and red are excluded because they indicate state.
"""
NODE_SIGNS = "123456789abcdefghijklmnopqrstuvwxyz"

OK, WARN, BAD, DIM, PLAIN = "#2ecc71", "#f1c40f", "#ff6b6b", "#8a8f98", ""
MARK = "#ffffff"

_LOOKS = {
    Condition.UP: ("●U", OK),
    Condition.SUSPECT: ("◐S", WARN),
    Condition.DOWN: ("○D", BAD),
    Condition.PAUSED: ("‖P", "#4e9bff"),
    Condition.CUT: ("╳C", "#e05dd0"),
    Condition.UNKNOWN: ("·?", DIM),
}
"""Each state's glyph and letter, and its color."""
ARROW = "→"
"""The separator between a coordinator and its replicas."""
STEP = "›"
"""The separator between the parts of the header's breadcrumb."""
ANSWERED, UNANSWERED, AWAY = "✓·✗"
"""Replica marks: counted toward the quorum, contacted but not counted, and unreachable."""
ELLIPSIS = "…"
SEPARATOR = "│"
LINE, THICK_LINE = "─━"
"""A horizontal line segment, plain and emphasized."""
FULL, EMPTY = "█░"
"""The filled and empty segments of a bar."""


def sign_of(condition: Condition) -> str:
    """Return the glyph and letter for a condition."""
    return _LOOKS[condition][0]


def state_text(condition: Condition) -> str:
    """Return the glyph, letter and name of a condition."""
    return f"{sign_of(condition)} {condition.value}"


def style_of(condition: Condition) -> str:
    """Return the color for a condition."""
    return _LOOKS[condition][1]


def condition_of_belief(state: str) -> Condition:
    """Convert a gossip state to a condition. A node that has left is `UNKNOWN`."""
    return Condition(state) if state in ("up", "suspect", "down") else Condition.UNKNOWN


def color_of_node(place: int) -> str:
    """Return the color of the node at `index` in the configuration."""
    return NODE_COLORS[place % len(NODE_COLORS)]


def column_heads(names: Sequence[str], width: int) -> list[str]:
    """Return the node names as headings, or every node's symbol if any name is too wide."""
    if all(width_of(steady(name)) <= width for name in names):
        return list(names)
    return [sign_of_node(index) for index in range(len(names))]


def sign_of_node(place: int) -> str:
    """Return the one-character symbol of the node at `index` in the configuration."""
    return NODE_SIGNS[place % len(NODE_SIGNS)]
