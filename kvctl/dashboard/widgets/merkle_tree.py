"""The Merkle trees of two nodes, drawn as one tree that is expanded along a single path.

    root     1/1          ✗
                    ┌─┬─┬─┼─┬─┬─┐
    groups   2/7    ● ● ✗ ● ● ✗ ●
                      ┌─┼─┐
    ranges   1/3      ● ● ✗
                     ┌┬┬┬┬┼┬┬┬┬┐
    leaves  1/11     ·●·✗····●··
    keys     1/2  ┌─────┘

Each mark is a subtree whose hashes the two nodes have reported. The children of the highlighted
mark are on the next level, and the keys of the last one are listed in a table below the tree.
"""

from collections.abc import Sequence
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.merkle.merkle_diff import (
    KeyDiff,
    LevelDiff,
    Pair,
    SubtreeDiff,
    TreeLevel,
    child_name,
)
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    BLURRED_CURSOR,
    BREADCRUMB_SEPARATOR,
    DIM,
    ELLIPSIS,
    FAINT,
    MARK,
    OK,
    THICK_LINE,
    WARN,
)

EQUAL, DIFFERS, NO_KEYS = "●✗·"
_LEVEL_NAMES = ("root", "groups", "ranges", "leaves", "keys")
_GUTTER_WIDTH = 15
_CANVAS_WIDTH = 64
"""The width that fits the 64 leaves of a range. A wider tree spreads its marks out."""
_NOTE_WIDTH = 36
_PITCH_MAX = 4
_DIGITS_SHOWN = 8
_JUNCTIONS = {
    "lr": "─",
    "ud": "│",
    "rd": "┌",
    "ld": "┐",
    "ru": "└",
    "lu": "┘",
    "lrd": "┬",
    "lru": "┴",
    "rud": "├",
    "lud": "┤",
    "lrud": "┼",
}
"""Box-drawing characters by the directions that they connect: left, right, up and down."""


class TreeMarks(NamedTuple):
    """The levels of the tree that are highlighted."""

    selected: TreeLevel | None = None
    """The level of the subtree under the cursor, or None if the tree does not have the focus."""
    running: TreeLevel | None = None
    """The level that a running exchange has reached."""


def has_notes(width: int) -> bool:
    """Return True if there is room to name each expanded subtree and its hashes beside the tree."""
    return width >= _GUTTER_WIDTH + _CANVAS_WIDTH + _NOTE_WIDTH


def tree_lines(
    levels: Sequence[LevelDiff],
    expanded: Sequence[int],
    marks: TreeMarks,
    width: int,
    height: int | None = None,
) -> list[Text]:
    """Draw `levels`, which start at the root. `expanded` is the highlighted child on each level.

    To fit in `height` lines, the branches are omitted, and then levels, both from the top down.
    """
    note_width = _NOTE_WIDTH if has_notes(width) else 0
    canvas = max(3, width - _GUTTER_WIDTH - note_width)
    lines: list[Text] = []
    branch_indexes: list[int] = []
    parent_x = canvas // 2
    for index, diff in enumerate(levels):
        level = diff.position.level
        if level is TreeLevel.KEYS:
            branch_indexes.append(len(lines))
            lines.append(_gutter(diff, marks) + _branches(parent_x, [0], 0))
        if not diff.children:
            break
        chosen = diff.child(expanded[index]) if index < len(expanded) else None
        placed = _place(diff.children, chosen, parent_x, canvas)
        chosen_x = next((x for x, child in placed.items() if child is chosen), parent_x)
        if level is not TreeLevel.ROOT:
            branches = _branches(parent_x, list(placed), chosen_x)
            branch_indexes.append(len(lines))
            lines.append(Text(" " * _GUTTER_WIDTH) + branches)
        row = _marks_row(placed, chosen, is_selected=marks.selected is level)
        if has_notes(width) and chosen is not None:
            row.pad_right(canvas + 2 - row.cell_len)
            row += Text(child_name(level, chosen.number).ljust(15), DIM) + _hashes(chosen)
        lines.append(_gutter(diff, marks) + row)
        parent_x = chosen_x
    if height is None or len(lines) <= height:
        return lines
    omitted = branch_indexes[: len(lines) - height]
    return [line for index, line in enumerate(lines) if index not in omitted][-max(1, height) :]


def _gutter(diff: LevelDiff, marks: TreeMarks) -> Text:
    """Return the level's name and how many of its subtrees or keys differ, if any do."""
    level, total = diff.position.level, len(diff.children) + len(diff.keys)
    style = f"bold reverse {WARN}" if marks.running is level else "bold"
    if diff.differing:
        state = f"{diff.differing}/{total}"
    elif diff.keys or not all(child.is_empty for child in diff.children):
        state = "equal"
    else:
        state = "empty"
    count = state.rjust(_GUTTER_WIDTH - 8)
    name = _LEVEL_NAMES[level]
    return Text.assemble(
        (name, style), " " * (6 - len(name)), (count, BAD if diff.differing else DIM), "  "
    )


def _place(
    children: Sequence[SubtreeDiff], chosen: SubtreeDiff | None, parent_x: int, canvas: int
) -> dict[int, SubtreeDiff | None]:
    """Assign columns to the children, as centered below their parent as the canvas allows.

    If they do not all fit, those around `chosen` are kept, and None stands for the omitted ones.
    """
    visible: list[SubtreeDiff | None] = list(children)
    if len(children) > canvas:
        middle = 0 if chosen is None else children.index(chosen)
        first = min(max(0, middle - canvas // 2), len(children) - canvas)
        visible = visible[first : first + canvas]
        if first:
            visible[0] = None
        if first + canvas < len(children):
            visible[-1] = None
    pitch = min(_PITCH_MAX, (canvas - 1) // max(1, len(visible) - 1))
    span = pitch * (len(visible) - 1)
    left = min(max(0, parent_x - span // 2), canvas - 1 - span)
    return {left + pitch * index: child for index, child in enumerate(visible)}


def _branches(parent_x: int, children_x: Sequence[int], chosen_x: int) -> Text:
    """Connect a parent to its children, and highlight the branch that leads to `chosen_x`."""
    left, right = min(parent_x, *children_x), max(parent_x, *children_x)
    columns = set(children_x)
    line = Text(" " * left)
    for x in range(left, right + 1):
        arms = {"l": x > left, "r": x < right, "u": x == parent_x, "d": x in columns}
        directions = "".join(direction for direction, is_drawn in arms.items() if is_drawn)
        line.append(_JUNCTIONS[directions])
    line.stylize(FAINT)
    line.stylize(MARK, min(parent_x, chosen_x), max(parent_x, chosen_x) + 1)
    return line


def _marks_row(
    placed: dict[int, SubtreeDiff | None], chosen: SubtreeDiff | None, *, is_selected: bool
) -> Text:
    row = Text()
    for x, child in placed.items():
        symbol, style = (ELLIPSIS, DIM) if child is None else _mark(child)
        if child is chosen and child is not None:
            style += " reverse" if is_selected else f" underline on {BLURRED_CURSOR}"
        row.pad_right(x - len(row))
        row.append(symbol, style)
    return row


def _mark(child: SubtreeDiff) -> tuple[str, str]:
    if not child.is_equal:
        return DIFFERS, f"bold {BAD}"
    return (NO_KEYS, DIM) if child.is_empty else (EQUAL, OK)


def _hashes(child: SubtreeDiff) -> Text:
    if child.is_empty:
        return Text("no keys", DIM)
    first, second = (digits[:_DIGITS_SHOWN] for digits in child.hashes)
    return Text(f"{first} = {second}", DIM) if child.is_equal else Text(f"{first} ≠ {second}", BAD)


def selection_line(diff: LevelDiff, number: int) -> Text:
    """Name child `number` of `diff` by its path, and show its hash on both nodes."""
    child, position = diff.child(number), diff.position.descend(number)
    if child is None or position is None:
        return Text()
    path = f" {BREADCRUMB_SEPARATOR} ".join(position.path)
    return Text.assemble((path, "bold"), "  ", _hashes(child))


def convergence_line(ranges: Sequence[SubtreeDiff], width: int) -> Text:
    """Draw all shared ranges in ring order. A cell that covers several differs if any does."""
    differing, total = sum(not child.is_equal for child in ranges), len(ranges)
    label = f"{differing}/{total} ranges differ" if differing else f"all {total} ranges equal"
    line = Text(label.ljust(len(f"{total}/{total} ranges differ ")), "bold")
    cells = min(len(ranges), width - len(line))
    for cell in range(cells):
        covered = ranges[cell * len(ranges) // cells : (cell + 1) * len(ranges) // cells]
        is_equal = all(child.is_equal for child in covered)
        line.append(*((THICK_LINE, OK) if is_equal else (DIFFERS, BAD)))
    return line


def legend() -> Text:
    """Explain the marks of the tree."""
    entries = ((EQUAL, OK, "equal"), (DIFFERS, BAD, "differs"), (NO_KEYS, DIM, "no keys"))
    return Text("  ").join(
        Text.assemble((symbol, style), (f" {label}", DIM)) for symbol, style, label in entries
    )


def key_columns(pair: Pair) -> tuple[Column, ...]:
    """Return the columns that compare the keys of a leaf."""
    clocks = (Column(f"CLOCK ON {node}", 16, max_width=FILL_WIDTH) for node in pair)
    return (Column("KEY", 24, max_width=FILL_WIDTH), Column("STATE", 10), *clocks)


def key_row(diff: KeyDiff) -> Row:
    """Return a row with a key's vector clock on both nodes. It is dimmed if they agree."""
    if diff.is_equal:
        cells = [Cell(diff.key, DIM), Cell(f"{EQUAL} equal", OK)]
    else:
        cells = [Cell(diff.key, "bold"), Cell(f"{DIFFERS} differs", BAD)]
    style = DIM if diff.is_equal else ""
    for clock, is_deleted in zip(diff.clocks, diff.deleted, strict=True):
        if clock is None:
            cells.append(Cell("missing", BAD))
        else:
            cells.append(Cell(f"(deleted) {clock}" if is_deleted else clock, style))
    return Row(f"key {diff.key}", tuple(cells))
