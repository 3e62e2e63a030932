"""The colors and symbols of the ring's rim, and the legend that explains the ring."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import Enum
from itertools import pairwise

from rich.text import Text

from kvctl.dashboard.widgets.glyphs import (
    DIM,
    FULL,
    MARK,
    OFFLINE,
    RIM_DEGRADED,
    RIM_NO_QUORUM,
    RIM_OK,
    node_color,
    node_symbol,
    side_color,
)
from kvctl.health.request_model import RangeAvailability, RangeHealth, ReadAvailability
from kvctl.text.width import cell_width, stabilize_width

RIM_BLOCK = "▂"
"""The block that shows the rim's color below a strip, and in the legend."""
OFFLINE_SYMBOL = "-"
"""The symbol that fills the arc of a node that is not responding."""


class Rim(Enum):
    """The state that the rim shows next to a range, from most to least urgent."""

    NO_QUORUM = ("no quorum", RIM_NO_QUORUM, "!")
    DEGRADED = ("degraded", RIM_DEGRADED, "~")
    MOVING = ("moving", MARK, ">")
    OK = ("ok", RIM_OK, " ")

    def __init__(self, label: str, color: str, symbol: str) -> None:
        self.label, self.color, self.symbol = label, color, symbol


def scale_rim(states: Sequence[Rim], pixels: int) -> list[Rim]:
    """Resample the states of the ranges, so that each state keeps its share of the rim.

    A state takes the pixels in which it is most common. It gets at least one, so that no problem is
    hidden.
    """
    starts = [pixel * len(states) // pixels for pixel in range(pixels + 1)]
    covered = [states[start : max(end, start + 1)] for start, end in pairwise(starts)]
    scaled, free, ranges = [Rim.OK] * pixels, list(range(pixels)), 0
    for state in filter(states.__contains__, Rim):
        ranges += states.count(state)
        wanted = max(1, round(pixels * ranges / len(states)) - (pixels - len(free)))
        density = [part.count(state) / len(part) for part in covered]
        free.sort(key=density.__getitem__, reverse=True)
        for pixel in free[:wanted]:
            scaled[pixel] = state
        del free[:wanted]
    return scaled


def side_legend(sides: Mapping[str, str]) -> Text:
    """List the color of each side of a network partition."""
    letters = sorted(set(sides.values()))
    return Text("  ").join(Text(f"{FULL} side {side}", side_color(side)) for side in letters)


def owner_legend(
    node_indexes: Mapping[str, int], offline: Collection[str], width: int, *, use_symbols: bool
) -> Text:
    """List each node's color or symbol, or refer to the node table if they do not all fit."""
    line = Text("owner", DIM)
    for name, index in node_indexes.items():
        is_offline = name in offline
        symbol = OFFLINE_SYMBOL if is_offline else node_symbol(index)
        swatch = f" {symbol}=" if use_symbols else f" {FULL} "
        line.append(swatch, OFFLINE if is_offline and not use_symbols else node_color(index))
        line.append(stabilize_width(name), DIM if is_offline else node_color(index))
    if cell_width(line.plain) <= width:
        return line
    return Text(f"owner {'symbols' if use_symbols else 'colors'} match the node table", DIM)


def describe_failure(ranges: Iterable[RangeAvailability]) -> str:
    """Name the requests that fail on every range that lacks a quorum, as in `cannot read`."""
    broken = {item for item in ranges if item.health is RangeHealth.BROKEN}
    verbs = []
    if all(item.reads < ReadAvailability.STALE for item in broken):
        verbs.append("read")
    if all(item.writes is RangeHealth.BROKEN for item in broken):
        verbs.append("write")
    return f"cannot {'/'.join(verbs)}" if verbs else "has no quorum"


def rim_legend(
    states: Collection[Rim], width: int, *, use_symbols: bool, failure: str, side: str = ""
) -> Text:
    """Explain as many of the rim's `states` as fit, starting with the most urgent.

    `failure` is the label of `Rim.NO_QUORUM`. In a network partition, the first entry names the
    `side` that the rim describes.
    """
    entries: list[Text] = []
    for state in Rim:
        if state not in states or (use_symbols and state is Rim.OK):
            continue
        label = failure if state is Rim.NO_QUORUM else state.label
        if side and not entries:
            label = f"side {side} {label}" if state is Rim.NO_QUORUM else f"{label} on side {side}"
        swatch = state.symbol if use_symbols else RIM_BLOCK
        entries.append(Text.assemble((swatch, state.color), (f" {label}", DIM)))
    if side and entries:
        entries[0].highlight_words([f"side {side}"], side_color(side))
    while entries and Text("  ").join(entries).cell_len > width:
        entries.pop()
    return Text("  ").join(entries)
