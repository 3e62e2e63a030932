"""The lab's live sequence diagram, with a lane for each client and node.

    client n1  n2  n3
    ●──────►   │   │   put cart = apples
    │      ●───►   │   put cart = apples
    │      │   │   ○   n3 crashed with its disk intact
    │      ●───┼───✗   lost: put cart = apples
    │      ◁╌╌╌●       stored cart

A message is drawn at the point where it was delivered or lost. Messages that are still in flight
come last, as dashed arrows. A lane is blank while its node is down, and has the color of its side
during a partition.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from rich.text import Text
from textual.events import Click
from textual.message import Message

from kvctl.analysis.diagrams.space_time import LIFELINE, LINK, REPORTER, diagram_header, lane_cells
from kvctl.dashboard.model.fault_summary import name_sides
from kvctl.dashboard.widgets import glyphs
from kvctl.dashboard.widgets.fixed_table import cursor_style
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, PARTITIONED, PLAIN, WARN
from kvctl.dashboard.widgets.wrapped_text import TextPane, escape_line
from kvctl.extensions.lab.steps.event_log import EntryKind, JournalEntry, Outages, message_entry
from kvctl.extensions.lab.steps.in_flight import InFlightMessage
from kvctl.extensions.lab.steps.request_handlers import DEFAULT_CLIENT
from kvctl.extensions.lab.steps.session import Run
from kvctl.health.links import connected_groups
from kvctl.health.node_states import Condition
from kvctl.text.width import cell_width

LABEL_WIDTH = 38
"""The width that labels get before the lanes grow beyond `LANE_WIDTH`."""
LANE_WIDTH, LANE_WIDTH_MAX = 4, 10
LABEL_LINES_MAX = 3
CLIENT_LANES_MAX = 4
"""If a run has more clients, only those in the visible rows get a lane."""
_RULE = "═"
_HEALTHY = Outages()


class Lane(NamedTuple):
    """A participant. A client can have the same name as a node."""

    name: str
    is_client: bool = False


class DiagramRow(NamedTuple):
    """A message or a change in the outages, with the outages that apply from then on."""

    entry: JournalEntry
    outages: Outages
    flight: InFlightMessage | None = None

    @property
    def ends(self) -> tuple[Lane, Lane]:
        """The sender and the receiver of a message."""
        kind = self.entry.kind
        has_client = kind in (EntryKind.ASKED, EntryKind.ANSWERED)
        node, other = Lane(self.entry.node), Lane(self.entry.other, has_client)
        return (other, node) if kind is EntryKind.ASKED else (node, other)


def entry_style(entry: JournalEntry) -> str:
    """Return red for a failure, green for a successful reply to a client, or no color."""
    if entry.is_failure:
        return BAD
    return OK if entry.kind is EntryKind.ANSWERED else PLAIN


def diagram_rows(run: Run) -> Iterator[DiagramRow]:
    """Yield the rows for everything that has happened, and then for the messages in flight."""
    outages = _HEALTHY
    for entry in run.cluster.journal:
        if entry.outages is not None and entry.outages != outages:
            outages = entry.outages
            yield DiagramRow(entry, outages)
        elif entry.kind not in (EntryKind.HAPPENED, EntryKind.SENT):
            yield DiagramRow(entry, outages)
    for flight in run.cluster.in_flight.flights:
        yield DiagramRow(message_entry(EntryKind.SENT, flight), outages, flight)


class Lanes:
    """The lanes of a diagram, laid out for a given width."""

    def __init__(
        self,
        clients: Iterable[str],
        nodes: Sequence[str],
        width: int,
        side_letters: Mapping[str, str],
    ) -> None:
        self._nodes, self._side_letters = nodes, side_letters
        self._lanes = [*(Lane(name, is_client=True) for name in clients), *map(Lane, nodes)]
        count = len(self._lanes)
        preferred = min(max(LANE_WIDTH, (width - LABEL_WIDTH) // count), LANE_WIDTH_MAX)
        node_width = max(1, min(preferred, width * 2 // 3 // count))
        names = ["client" if lane.name == DEFAULT_CLIENT else lane.name for lane in self._lanes]
        self._headings = names[: -len(nodes)] + glyphs.column_headings(nodes, node_width - 1)
        limit = max(node_width, min(LANE_WIDTH_MAX, width // count))
        self._widths = [
            min(max(node_width, cell_width(heading) + 1), limit) for heading in self._headings
        ]
        self._widths[-1] = cell_width(self._headings[-1]) + 1

    def header(self) -> Text:
        """Return the line of names."""
        colors = {Lane(name): glyphs.node_color(index) for index, name in enumerate(self._nodes)}
        line = Text()
        for lane, heading, width in zip(self._lanes, self._headings, self._widths, strict=True):
            line.append(diagram_header([heading], width), f"bold {colors.get(lane, PLAIN)}")
        return line

    def draw(self, row: DiagramRow) -> tuple[Text, Text]:
        """Return a row's lanes and its label."""
        entry, link = row.entry, ""
        if entry.kind is not EntryKind.HAPPENED:
            sender, receiver = map(self._lanes.index, row.ends)
            style = entry_style(entry) or (WARN if row.flight else PLAIN)
            link, left, right = (LINK, "◁", "▷") if row.flight else (glyphs.LINE, "◄", "►")
            head = right if receiver > sender else left
            label = entry.caption
            if entry.kind is EntryKind.LOST:
                head, label = glyphs.UNREACHABLE, f"lost: {label}"
            markers = {sender: REPORTER, receiver: head}
        elif entry.node:
            condition = _condition(entry.node, row.outages)
            style, label = glyphs.condition_style(condition), f"{entry.node} {entry.text}"
            markers = {self._lanes.index(Lane(entry.node)): glyphs.condition_symbol(condition)}
        else:
            style, label, link = PARTITIONED if row.outages.faults else OK, entry.text, _RULE
            sides = self._sides(row.outages)
            markers = {
                index: sides.get(lane, _RULE)[-1]
                for index, lane in enumerate(self._lanes)
                if not lane.is_client
            }
        return self.lifelines(row.outages, markers, link, style), Text(label, style)

    def lifelines(
        self, outages: Outages, markers: dict[int, str], link: str = "", style: str = ""
    ) -> Text:
        """Draw the lanes, with `markers` on some of them and `link` between the markers."""
        sides, line = self._sides(outages), Text()
        for lane, cell in zip(self._lanes, lane_cells(markers, self._widths, link), strict=True):
            condition = Condition.UP if lane.is_client else _condition(lane.name, outages)
            if not cell.startswith(LIFELINE):
                line.append(cell, style)
            elif condition is Condition.UP:
                line.append(cell, glyphs.side_color(sides[lane]) if lane in sides else DIM)
            else:
                symbol = " " if condition is Condition.DOWN else glyphs.condition_symbol(condition)
                line.append(symbol + cell[1:], DIM)
        return line

    def _sides(self, outages: Outages) -> dict[Lane, str]:
        groups = connected_groups(self._nodes, outages.cut_links) if outages.cut_links else ()
        return {Lane(name): side for name, side in name_sides(groups, self._side_letters).items()}


def _clients(rows: Iterable[DiagramRow]) -> list[str]:
    return [*dict.fromkeys(lane.name for row in rows for lane in row.ends if lane.is_client)]


def _condition(node: str, outages: Outages) -> Condition:
    if node in outages.down:
        return Condition.DOWN
    return Condition.PAUSED if node in outages.paused else Condition.UP


class SequenceDiagram(TextPane):
    """A pane that draws only the visible rows, and follows the run and the selected message."""

    class Clicked(Message):
        """The user clicked a message that is in flight."""

        def __init__(self, flight: InFlightMessage) -> None:
            super().__init__()
            self.flight = flight

    def __init__(self, run: Run, *, id: str) -> None:
        super().__init__(id=id)
        self._run = run
        self._rows: list[DiagramRow] = []
        self._selected: InFlightMessage | None = None
        self.side_letters: Mapping[str, str] = {}
        """The letters that the partition dialog gave to the nodes' sides."""
        self._inputs: tuple[object, ...] = ()
        self._end = 0
        """The index after the last visible row."""
        self._visible: list[DiagramRow] = []
        """The row on each line below the header."""

    def paint(self, selected: InFlightMessage | None) -> None:
        """Show the latest rows and `selected`, unless neither has changed since the last paint."""
        cluster = self._run.cluster
        inputs = (cluster, cluster.steps, selected, self.size, self.side_letters)
        if inputs == self._inputs:
            return
        self._inputs, self._selected = inputs, selected
        self._rows = list(diagram_rows(self._run))
        flights = cluster.in_flight.flights
        # Many messages in flight must not push the latest deliveries off the screen.
        shown = max(self.size.height // 2, flights.index(selected) + 1 if selected else 0)
        self._draw(len(self._rows) - len(flights) + shown)

    def scroll_rows(self, count: int) -> None:
        """Scroll down by `count` rows, or up if it is negative."""
        self._draw(self._end + count)

    def on_mouse_scroll_up(self) -> None:
        self.scroll_rows(-2)

    def on_mouse_scroll_down(self) -> None:
        self.scroll_rows(2)

    def on_click(self, event: Click) -> None:
        line = event.get_content_offset_capture(self).y - 1
        if 0 <= line < len(self._visible) and (flight := self._visible[line].flight):
            self.post_message(self.Clicked(flight))

    def _draw(self, end: int) -> None:
        """Fill the pane with the rows before `end`, and with later ones if there is room left."""
        rows, height = self._rows, self.size.height - 1
        if height < 1:
            return
        end = min(max(end, 0), len(rows))
        clients = _clients(rows)
        if len(clients) > CLIENT_LANES_MAX:
            clients = _clients(rows[max(0, end - height) : max(end, height)])
        lanes = Lanes(clients, list(self._run.cluster.hosts), self.size.width, self.side_letters)
        before = rows[max(0, end - height) : end]
        lines = [(row, line) for row in before for line in self._lines(lanes, row)][-height:]
        while end < len(rows) and len(lines) < height:
            lines += [(rows[end], line) for line in self._lines(lanes, rows[end])]
            end += 1
        self._end, self._visible = end, [row for row, _ in lines]
        header = lanes.header()
        if end < len(rows):
            header.append(f"({len(rows) - end:,} more below)", DIM)
        self.show(header, *(line for _, line in lines[:height]))

    def _lines(self, lanes: Lanes, row: DiagramRow) -> Iterator[Text]:
        """Yield a row's lines. There are several if its label has to be wrapped."""
        drawing, label = lanes.draw(row)
        width = max(LANE_WIDTH_MAX, self.size.width - drawing.cell_len)
        label.truncate(width * (LABEL_LINES_MAX + 1))
        parts = list(escape_line(label).wrap(self.app.console, width))
        if len(parts) > LABEL_LINES_MAX:
            del parts[LABEL_LINES_MAX:]
            parts[-1].append(glyphs.ELLIPSIS)
        for index, part in enumerate(parts):
            line = (lanes.lifelines(row.outages, {}) if index else drawing) + part
            if row.flight is not None and row.flight is self._selected:
                line.truncate(self.size.width, pad=True)
                line.stylize(cursor_style(self.app, has_focus=True))
            yield line
