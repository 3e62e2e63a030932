"""Signs and colours of states, nodes and numbers.

No information depends on colour alone: each state has a glyph and a letter, and each node has a
sign, which the ring shows if there are no colours.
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
"""Colours of nodes, by their index in the configuration; they repeat after the last.

None is green, amber or red, because these show states."""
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
"""Each state's glyph and letter, and its colour."""
ARROW = "→"
"""Between the coordinator and the replicas."""
STEP = "›"
"""Between the steps of a path."""
ANSWERED, UNANSWERED, AWAY = "✓·✗"
"""Marks of a replica: it answered, was not waited for, or was away."""
ELLIPSIS = "…"
SEPARATOR = "│"
LINE, THICK_LINE = "─━"
"""A part of a line from left to right, and the same, marked."""
FULL, EMPTY = "█░"
"""The filled and the empty part of a bar."""


def sign_of(condition: Condition) -> str:
    """The glyph and letter of a state."""
    return _LOOKS[condition][0]


def state_text(condition: Condition) -> str:
    """The same with its word."""
    return f"{sign_of(condition)} {condition.value}"


def style_of(condition: Condition) -> str:
    """The colour of a state."""
    return _LOOKS[condition][1]


def condition_of_belief(state: str) -> Condition:
    """A belief as a state; a node that left is unknown."""
    return Condition(state) if state in ("up", "suspect", "down") else Condition.UNKNOWN


def color_of_node(place: int) -> str:
    """The colour of the node with this index in the configuration."""
    return NODE_COLORS[place % len(NODE_COLORS)]


def column_heads(names: Sequence[str], width: int) -> list[str]:
    """Names as column headings; if one does not fit, the signs of all, as in the node table."""
    if all(width_of(steady(name)) <= width for name in names):
        return list(names)
    return [sign_of_node(place) for place in range(len(names))]


def sign_of_node(place: int) -> str:
    """One character for the node with this index in the configuration."""
    return NODE_SIGNS[place % len(NODE_SIGNS)]
