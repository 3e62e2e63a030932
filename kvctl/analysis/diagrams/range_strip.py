"""The strip: a stretch of the table that gives each range's replicas, in token order.

    range      165    [166]  167    168    169
    replicas   n2     n1     n4     n2*    n3
               n5     n4     n5*    n1     n5
               n3     n3     n1     n3     n2
    incoming          n6

The range in brackets is the subject. A star marks the place where the clockwise walk from that
range first meets each of its fallback nodes (see `kvctl_node.ring.preference_list`). The last line
appears only while ranges are moving.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from kvctl.text.width import cell_width, fit_to_width
from kvctl_node.topology.active_ring import ActiveRing

FALLBACK_MARK = "*"
FALLBACK_LEGEND = f"If a replica is down, fallbacks ({FALLBACK_MARK}) are found clockwise"
DYNAMO_NOTE = "Dynamo takes the next N nodes clockwise instead. The table keeps shares even."
"""How the placement differs from the one in textbooks. It fits on a line of 80 columns."""
_LABEL_WIDTH = 10
_GAP = 1


class Part(Enum):
    """The meaning of a cell of the strip."""

    LABEL = "label"
    SUBJECT = "subject"
    """The number or a replica of the range that the strip is about."""
    FALLBACK = "fallback"
    INCOMING = "incoming"
    OTHER = "other"


class StripCell(NamedTuple):
    """A piece of one line, padded to the width of its column."""

    text: str
    part: Part
    node: str = ""


class RangeStrip(NamedTuple):
    """One range and its place on the ring."""

    owners: Sequence[tuple[str, ...]]
    """The replicas that serve reads for each range, in token order."""
    subject: int
    fallbacks: Sequence[str] = ()
    """The subject's fallback nodes, in order."""
    incoming: Mapping[int, Sequence[str]] = {}
    """The future replicas of each moving range, which do not serve reads yet."""

    @classmethod
    def from_ring(cls, ring: ActiveRing, subject: int) -> RangeStrip:
        """Return the strip for a range of the ring that a coordinator uses."""
        owners = ring.map.owners
        incoming = {
            index: [name for name in ring.final_replicas[index] if name not in owners[index]]
            for index in ring.moving
        }
        return cls(owners, subject, ring.preference_list(subject).fallbacks, incoming)

    def lines(
        self, width: int, label: Callable[[str], str] = str, *, with_neighbors: bool = False
    ) -> list[list[StripCell]]:
        """Draw the ranges from the subject to its last fallback node, or as many as fit in `width`.

        `with_neighbors` fills the width instead, starting with the range before the subject.
        `label` returns the width-stable text for a node.
        """
        ranges = len(self.owners)
        if with_neighbors:
            steps = range(-1, ranges - 1)
        else:
            distances = ((index - self.subject) % ranges for index in self._first_met().values())
            steps = range(max(distances, default=0) + 1)
        # A column is never narrower than a number, so `width` ranges are more than enough.
        nearby = [(self.subject + step) % ranges for step in steps[:width]]
        names = {name for index in nearby for name in self._nodes(index)}
        widest = max((cell_width(label(name)) for name in names), default=0)
        column = max(widest + len(FALLBACK_MARK), len(f"[{ranges - 1}]")) + _GAP
        count = (width - _LABEL_WIDTH) // column
        shown = nearby[:count] if count > 1 else [self.subject]
        return [
            [
                StripCell(title.ljust(_LABEL_WIDTH), Part.LABEL),
                *(cell._replace(text=fit_to_width(cell.text, column)) for cell in cells),
            ]
            for title, cells in self._rows(shown, label)
        ]

    def _nodes(self, index: int) -> tuple[str, ...]:
        return (*self.owners[index], *self.incoming.get(index, ()))

    def _rows(
        self, shown: Sequence[int], label: Callable[[str], str]
    ) -> Iterator[tuple[str, list[StripCell]]]:
        first_met = self._first_met()

        def replica(index: int, name: str) -> StripCell:
            if first_met.get(name) == index:
                return StripCell(label(name) + FALLBACK_MARK, Part.FALLBACK, name)
            part = Part.SUBJECT if index == self.subject else Part.OTHER
            return StripCell(label(name), part, name)

        yield "range", [self._number(index) for index in shown]
        replicas = [[replica(index, name) for name in self.owners[index]] for index in shown]
        yield from _transposed("replicas", replicas)
        incoming = [
            [StripCell(label(name), Part.INCOMING, name) for name in self.incoming.get(index, ())]
            for index in shown
        ]
        yield from _transposed("incoming", incoming)

    def _number(self, index: int) -> StripCell:
        if index == self.subject:
            return StripCell(f"[{index}]", Part.SUBJECT)
        return StripCell(str(index), Part.LABEL)

    def _first_met(self) -> dict[str, int]:
        """Return the first range after the subject that each fallback node replicates."""
        ranges, met = len(self.owners), dict[str, int]()
        for step in range(1, ranges):
            if len(met) == len(self.fallbacks):
                break
            index = (self.subject + step) % ranges
            for name in self.owners[index]:
                if name in self.fallbacks:
                    met.setdefault(name, index)
        return met


def _transposed(
    title: str, columns: Sequence[Sequence[StripCell]]
) -> Iterator[tuple[str, list[StripCell]]]:
    """Yield the rows of `columns`, with `title` in front of the first."""
    blank = StripCell("", Part.LABEL)
    for row in range(max(map(len, columns))):
        cells = [column[row] if row < len(column) else blank for column in columns]
        yield "" if row else title, cells


def plain_lines(lines: Sequence[Sequence[StripCell]]) -> list[str]:
    """Return the lines of a strip without their styles."""
    return ["".join(cell.text for cell in line).rstrip() for line in lines]
