"""Symbols and colors for nodes and their states.

No information depends on color alone. Each state has its own glyph, and each node has a
symbol that the ring uses when colors are unavailable.

The colors are the dark theme's, which `kvctl.dashboard.themes` translates for the others. They are
adapted from Okabe and Ito's palette, so that protanopes and deuteranopes can tell them apart.
"""

from collections.abc import Sequence

from kvctl.health.node_states import Condition
from kvctl.text.width import cell_width, stabilize_width

NODE_COLORS = (
    *("#56b4e9", "#e0a060", "#cc79a7", "#8a85ff", "#ffe0c2", "#dccfff", "#0df280", "#09aa8f"),
    *("#b6fbf0", "#f27f0d", "#09aa59", "#f655a6", "#b88f7a", "#0df2f2", "#7ab8ad", "#55f6a6"),
    *("#f4bed0", "#e08152", "#93ecbf", "#d4ebf7"),
)
"""Node colors by configuration index, repeating after the last.

The most distinct colors come first. Each differs clearly from the one before it and from the first,
because the last node's arc always touches the first node's.
"""
NODE_SYMBOLS = "123456789abcdefghijklmnopqrstuvwxyz"

OK, WARN, BAD, DIM, PLAIN = "#2fe0c8", "#f0e442", "#ff7043", "#94979c", ""
ALARM = f"bold reverse {BAD}"
"""The style of a failure, which stands out even to a reader who cannot see its color."""
INFO, PARTITIONED = "#6ea8ff", "#e58ae0"
MARK = "#fefefe"
"""The color that stands out most. It is not pure white, which Textual uses in every theme."""
INK = "#010101"
"""The color of text on a node's or a side's color."""
FAINT = "#666c76"
"""The color of lines that only give structure."""
SIDE_COLORS = ("#56a8ff", "#ffb0b4", "#d9902f", "#f5f0a8")
"""The colors of sides A, B and so on in a network partition, repeating after the last."""
SIDE_SHADES = ("#2f8ce6", "#e09498", "#ba7614", "#d8d48d")
"""A second shade of each side's color, which tells its adjacent arcs apart."""
RANGE_SHADES = ("#74acff", "#4f8ef0")
"""The alternating colors of a node's token ranges, which tell adjacent ones apart."""
OFFLINE = "#3b3f46"
"""The color of a node's arc while the node is not responding."""
CURSOR, BLURRED_CURSOR = "#22406a", "#1d2733"
"""The background of the selected row, with and without the focus."""
RIM_OK, RIM_DEGRADED, RIM_NO_QUORUM = "#2c3a49", "#f5dc3e", "#f0492e"

_CONDITION_STYLES = {
    Condition.UP: ("●", OK),
    Condition.SUSPECT: ("◐", WARN),
    Condition.DOWN: ("○", BAD),
    Condition.PAUSED: ("‖", INFO),
    Condition.CUT: ("╳", PARTITIONED),
    Condition.UNKNOWN: ("·", DIM),
}
"""Each state's glyph and color."""
ARROW = "→"
"""The separator between a coordinator and its replicas."""
BREADCRUMB_SEPARATOR = "›"
"""The separator between the parts of the header's breadcrumb."""
COUNTED, NOT_COUNTED, UNREACHABLE = "✓·✗"
"""Replica marks: counted toward the quorum, contacted but not counted, and unreachable."""
LATE = "L"
"""A peer that is up but late, in a gossip column that is too narrow for the word."""
ELLIPSIS = "…"
TIMES = "\N{MULTIPLICATION SIGN}"
SEPARATOR = "│"
LINE, THICK_LINE = "─━"
"""A horizontal line segment, plain and emphasized."""
SQUARE = "■"
FULL, EMPTY = "█░"
"""The filled and empty segments of a bar."""


def condition_symbol(condition: Condition) -> str:
    """Return the glyph for a condition."""
    return _CONDITION_STYLES[condition][0]


def condition_label(condition: Condition) -> str:
    """Return the glyph and name of a condition."""
    return f"{condition_symbol(condition)} {condition.value}"


def condition_style(condition: Condition) -> str:
    """Return the color for a condition."""
    return _CONDITION_STYLES[condition][1]


def alarm_style(condition: Condition) -> str:
    """Return the style for the name of a condition, which is reverse video for an outage."""
    is_outage = condition in (Condition.DOWN, Condition.PAUSED, Condition.SUSPECT)
    style = condition_style(condition)
    return f"bold reverse {style}" if is_outage else style


def liveness_condition(state: str) -> Condition:
    """Convert a gossip state to a condition. A node that has left is `UNKNOWN`."""
    return Condition(state) if state in ("up", "suspect", "down") else Condition.UNKNOWN


def node_color(index: int) -> str:
    """Return the color of the node at `index` in the configuration."""
    return NODE_COLORS[index % len(NODE_COLORS)]


def side_color(side: str, *, shaded: bool = False) -> str:
    """Return the color of the side of a network partition that has the name `side`."""
    colors = SIDE_SHADES if shaded else SIDE_COLORS
    return colors[(ord(side[-1]) - ord("A")) % len(colors)]


def column_headings(names: Sequence[str], width: int) -> list[str]:
    """Return the node names as column headings.

    If any name is too wide, use the nodes' symbols for all headings instead.
    """
    if all(cell_width(stabilize_width(name)) <= width for name in names):
        return list(names)
    return [node_symbol(index) for index in range(len(names))]


def node_symbol(index: int) -> str:
    """Return the one-character symbol of the node at `index` in the configuration."""
    return NODE_SYMBOLS[index % len(NODE_SYMBOLS)]
