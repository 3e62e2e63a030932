"""Conversion of terminal frames to one looping SVG that needs no scripts, fonts or other files.

Each shape is written once, in a group with all the shapes that appear in the same frames, so the
parts of the screen that do not change cost nothing per frame.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from html import escape
from itertools import groupby

from rich.cells import cell_len
from rich.color import Color
from rich.segment import Segment
from rich.style import Style

CELL_WIDTH, CELL_HEIGHT, BASELINE, MARGIN = 9, 18, 14, 8
BACKGROUND, FOREGROUND = "#121212", "#e0e0e0"
FONT = "15px ui-monospace,Menlo,Consolas,'DejaVu Sans Mono',monospace"
_WORDS = re.compile(r"[^ ▀-█]+(?: [^ ▀-█]+)*")
_BARS = re.compile(r"([▁▂▃▅▆▇█])\1*")
"""A run of equal blocks other than half blocks. Their code points count eighths of a cell."""

Frame = Sequence[Iterable[Segment]]
"""The lines of a screen."""


def animated_svg(frames: Sequence[Frame], size: tuple[int, int], frame_s: float, title: str) -> str:
    """Return an SVG that shows each frame for `frame_s` seconds. `size` is in cells."""
    appearances: dict[str, set[int]] = defaultdict(set)
    for number, frame in enumerate(frames):
        for row, line in enumerate(frame):
            for shape in _shapes(line, row * CELL_HEIGHT):
                appearances[shape].add(number)
    groups: dict[tuple[bool, tuple[int, ...]], list[str]] = defaultdict(list)
    for shape, numbers in appearances.items():
        is_foreground = not shape.startswith("<path")
        groups[is_foreground, tuple(sorted(numbers))].append(shape)
    width, height = size[0] * CELL_WIDTH + 2 * MARGIN, size[1] * CELL_HEIGHT + 2 * MARGIN
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}">',
        f"<title>{escape(title)}</title>",
        f"<style>text{{font:{FONT}}}.b{{font-weight:bold}}g{{shape-rendering:crispEdges}}</style>",
        f'<rect width="{width}" height="{height}" rx="6" fill="{BACKGROUND}"/>',
        f'<g transform="translate({MARGIN} {MARGIN})">',
        *(
            _group(shapes, visible, len(frames), frame_s)
            for (_, visible), shapes in sorted(groups.items())
        ),
        "</g></svg>\n",
    ]
    return "\n".join(lines)


def _group(shapes: list[str], visible: Sequence[int], frame_count: int, frame_s: float) -> str:
    """Wrap shapes in a group that is displayed only during the `visible` frames."""
    states = ["inline" if number in visible else "none" for number in range(frame_count)]
    changes = [n for n in range(frame_count) if n == 0 or states[n] != states[n - 1]]
    if len(changes) == 1:
        return "".join(shapes)
    values = ";".join(states[number] for number in changes)
    times = ";".join(f"{number / frame_count:.3g}" for number in changes)
    return (
        f'<g display="{states[0]}"><animate attributeName="display" values="{values}" '
        f'keyTimes="{times}" calcMode="discrete" dur="{frame_count * frame_s:g}s" '
        f'repeatCount="indefinite"/>{"".join(shapes)}</g>'
    )


def _shapes(line: Iterable[Segment], y: int) -> Iterator[str]:
    """Yield the SVG shapes for a line's text and colored areas.

    Block characters are drawn as areas, because fonts would leave gaps between them.
    """
    halves: list[tuple[str, str]] = []
    for segment in Segment.simplify(line):
        text, style = segment.text, segment.style or Style.null()
        color, background = _hex(style.color, FOREGROUND), _hex(style.bgcolor, BACKGROUND)
        if style.reverse:
            color, background = background, color
        for words in _WORDS.finditer(text):
            x = (len(halves) + cell_len(text[: words.start()])) * CELL_WIDTH
            bold = ' class="b"' if style.bold else ""
            yield (
                f'<text x="{x}" y="{y + BASELINE}" textLength="{cell_len(words[0]) * CELL_WIDTH}" '
                f'fill="{color}"{bold}>{escape(words[0])}</text>'
            )
        for bar in _BARS.finditer(text):
            x = (len(halves) + cell_len(text[: bar.start()])) * CELL_WIDTH
            height = CELL_HEIGHT * (ord(bar[1]) - ord("▀")) // 8
            yield (
                f'<rect x="{x}" y="{y + CELL_HEIGHT - height}" width="{len(bar[0]) * CELL_WIDTH}" '
                f'height="{height}" fill="{color}"/>'
            )
        blocks = {"▀": (color, background), "▄": (background, color)}
        for character in text:
            halves += [blocks.get(character, (background, background))] * cell_len(character)
    half_height = CELL_HEIGHT // 2
    for half in (0, 1):
        x = 0
        for fill, cells in groupby(colors[half] for colors in halves):
            width = len(list(cells)) * CELL_WIDTH
            if fill != BACKGROUND:
                top = y + half * half_height
                yield f'<path d="M{x} {top}h{width}v{half_height}H{x}" fill="{fill}"/>'
            x += width


def _hex(color: Color | None, default: str) -> str:
    return default if color is None or color.is_default else color.get_truecolor().hex
