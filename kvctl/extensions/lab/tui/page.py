"""The lab page: in-flight messages, each node's records, the step history and the diagram.

A large screen shows the sequence diagram beside the other panels. On a small one, the diagram and
the step history take turns in the same place.
"""

from collections.abc import Sequence

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Container, VerticalScroll
from textual.message import Message

from kvctl.dashboard.actions.context_menu import Menu, MenuItem
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import (
    FILL_WIDTH,
    SCROLLBAR_WIDTH,
    Cell,
    Column,
    FixedTable,
    Row,
)
from kvctl.dashboard.widgets.glyphs import BAD, DIM, PLAIN, WARN
from kvctl.dashboard.widgets.key_hints import Key, cluster_key
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.extensions.lab.steps.event_log import describe_entries
from kvctl.extensions.lab.steps.in_flight import InFlightMessage
from kvctl.extensions.lab.steps.message_labels import is_rejection
from kvctl.extensions.lab.steps.record_text import format_bytes, format_record, version_texts
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.diagram import SequenceDiagram, entry_style
from kvctl.extensions.lab.tui.guide import ButtonRow, Choice
from kvctl.text.node_names import format_names
from kvctl.text.width import cell_width

STEPS_SHOWN = 30
NEXT_SHOWN = 2
KEYS_SHOWN = 50
MESSAGES_SHOWN = 200
KEY_WIDTH_MAX = 16
SPLIT_WIDTH, SPLIT_HEIGHT = 110, 28
"""The smallest screen that shows both the step history and the diagram."""
STACKED_HEIGHT = 17
"""The smallest page that has room for the records below the messages."""
ABSENT = "-"
BUTTONS = (
    Choice("Deliver", "app.on_message('deliver')"),
    Choice("Drop", "app.on_message('drop')"),
    Choice("Deliver all", "app.step('deliver all')"),
    Choice("Advance time", "app.step('time')"),
    Choice("Put", "app.type_step('put ')"),
    Choice("Get", "app.type_step('get ')"),
)
FIRST_STEPS = (
    "To write a key, press p, type `cart apples` and press Enter.",
    "Then press d to deliver the messages one at a time.",
    "For a narrated tour, open the example `intro`.",
)


def _fitted_columns(titles: Sequence[str], rows: Sequence[Row], limit: int) -> list[Column]:
    """Return columns that are as wide as their contents, up to `limit`."""
    columns = []
    for index, title in enumerate(titles):
        texts = (title, *(row.cells[index].text[:limit] for row in rows))
        columns.append(Column(title, max(map(cell_width, texts))))
    return columns


def _show_list(table: FixedTable, titles: Sequence[str], rows: Sequence[Row], empty: str) -> None:
    """Fill a table, giving the last column all the space that the others do not need."""
    last = Column(titles[-1], len(titles[-1]), max_width=FILL_WIDTH)
    table.show([*_fitted_columns(titles[:-1], rows, KEY_WIDTH_MAX), last], rows, empty)


def _record_cell(content: bytes) -> Cell:
    """Return the table cell for a record.

    A record with siblings is highlighted, because truncation could otherwise hide the siblings.
    """
    if not content:
        return Cell(ABSENT, DIM)
    has_siblings = len(version_texts(content)) > 1
    return Cell(format_record(content), WARN if has_siblings else "")


def _group_by_record(row: Row, names: Sequence[str]) -> list[Row]:
    """Convert a key's row, which has a cell per node, to a row per distinct record."""
    key, *records = row.cells
    holders: dict[Cell, list[str]] = {}
    for name, record in zip(names, records, strict=True):
        holders.setdefault(record, []).append(name)
    if len(holders) > 1:
        holders.pop(_record_cell(b""), None)
    return [
        Row(f"{nodes[0]} {row.key}", (key, Cell(format_names(nodes)), record))
        for record, nodes in holders.items()
    ]


class LabPage(Page):
    """Page 9 of the dashboard, available only in the lab."""

    NAME = "lab"
    SUMMARY = "in-flight messages, sequence diagram and step history"
    KEYS = (
        cluster_key("d", "deliver", "on_message('deliver')", "Deliver the selected message."),
        cluster_key("a", "all", "app.step('deliver all')", "Deliver all the messages in flight."),
        cluster_key("x", "drop", "on_message('drop')", "Drop the selected message."),
        cluster_key("t", "time", "app.step('time')", "Advance the simulated clock."),
        cluster_key(
            "p",
            "put",
            "app.type_step('put ')",
            "Write a key (prompts for the key and value).",
            priority=True,
        ),
        cluster_key(
            "r", "get", "app.type_step('get ')", "Read a key (prompts for the key).", priority=True
        ),
        Key("left/right", "undo/redo", about="Undo (left) or redo (right) a step."),
        Key(
            "v",
            "view",
            "switch_view",
            about="Switch between the step history and the sequence diagram.",
        ),
        cluster_key(
            "y",
            "duplicate",
            "on_message('duplicate')",
            "Duplicate the selected message.",
        ),
        cluster_key(
            "l", "delay", "delay", "Delay the selected message (prompts for the duration)."
        ),
        cluster_key(
            "e", "settle", "app.step('settle')", "Deliver messages until none are left in flight."
        ),
        cluster_key(
            "K",
            "crash",
            "app.type_step('crash ')",
            "Crash a node (prompts for its name).",
            priority=True,
        ),
        cluster_key(
            "R",
            "restart",
            "app.type_step('restart ')",
            "Restart a node (prompts for its name).",
            priority=True,
        ),
        Key(
            "shift+up/shift+down",
            "scroll",
            "scroll_steps({})",
            about="Scroll the step history and the sequence diagram.",
        ),
    )
    HELP = (
        "The clock is stopped between steps, and messages stay in flight until you deliver them. "
        "Messages sent by the last step are highlighted. Any step can be undone. "
        "In the sequence diagram, a solid arrow is a delivered message, a dashed arrow is in "
        "flight, and an arrow that ends in a cross was lost. "
        "Press : to type a step, such as `put cart apples --via n1`. "
        "Type `:save FILE` to save the run as a lab script."
    )
    SCOPED_CSS = False
    DEFAULT_CSS = """
    LabPage #lab-state, LabPage #lab-steps, LabPage #lab-diagram { height: 1fr; width: 1fr; }
    LabPage #lab-now { height: 1fr; }
    LabPage #lab-messages { height: 1fr; overflow-x: hidden; }
    LabPage #lab-copies { height: auto; max-height: 50%; overflow-x: hidden; }
    LabPage #lab-diagram, LabPage.-diagram #lab-steps { display: none; }
    LabPage.-diagram #lab-diagram, LabPage.-split #lab-diagram { display: block; }
    LabPage.-split { layout: horizontal; }
    LabPage.-short #lab-now { layout: horizontal; }
    LabPage.-short #lab-messages { width: 3fr; }
    LabPage.-short #lab-copies { width: 2fr; max-height: 100%; }
    .-low LabPage ButtonRow { display: none; }
    .-tiny LabPage.-short #lab-copies { display: none; }
    """

    class Takes(Message):
        """A request for the application to execute a step."""

        def __init__(self, line: str, *, is_whole: bool = True) -> None:
            """Create the request. Unless `is_whole`, the user is prompted to finish the line."""
            super().__init__()
            self.line = line
            self.is_whole = is_whole

    def __init__(self, run: Run, *, is_guided: bool = False) -> None:
        """Create the page. If a guide says what to do, the page gives no advice of its own."""
        super().__init__()
        self._is_guided = is_guided
        self.lab = run
        self._flights: dict[str, InFlightMessage] = {}
        self._follows_steps = True
        """False from a manual scroll of the step history until its text changes."""

    def compose(self) -> ComposeResult:
        with Container(id="lab-state"):
            with Container(id="lab-now"):
                yield panel("in flight", FixedTable(id="lab-messages"))
                yield panel("on disk", FixedTable(id="lab-copies"))
            yield ButtonRow(BUTTONS)
            with panel("steps", VerticalScroll(id="lab-steps", can_focus=False)):
                yield WrappedText(id="lab-told")
        yield panel("sequence diagram", SequenceDiagram(self.lab, id="lab-diagram"))

    def on_resize(self) -> None:
        """Choose the layout, and name the key that shows the hidden panel."""
        is_split = self.app.size.width >= SPLIT_WIDTH and self.app.size.height >= SPLIT_HEIGHT
        self.set_class(is_split, "-split")
        self.set_class(not is_split and self.size.height < STACKED_HEIGHT, "-short")
        steps, diagram = self.query_one("#lab-steps"), self.query_one(SequenceDiagram)
        steps.border_title = "steps" if is_split else "steps (press v for the diagram)"
        key_hint = " (press v for the steps)" if self.has_class("-diagram") else ""
        diagram.border_title = f"sequence diagram{key_hint}"
        self.call_after_refresh(self.host.paint)

    def action_switch_view(self) -> None:
        """Hide the step history in favor of the diagram, or bring it back."""
        self.toggle_class("-diagram")
        self.on_resize()

    def on_sequence_diagram_clicked(self, event: SequenceDiagram.Clicked) -> None:
        for name, flight in self._flights.items():
            if flight is event.flight:
                self.table.move_to(name)

    @property
    def flight(self) -> InFlightMessage | None:
        """The message under the cursor."""
        return self._flights.get(self.table.cursor_key)

    def row_nodes(self, key: str) -> Sequence[str]:
        """Return no nodes, because selecting a message leaves the selected node unchanged."""
        return ()

    # ------------------------------------------------------------ painting

    def paint(self, context: RenderContext) -> None:
        self.paint_messages(context)
        self._paint_records(context)
        diagram = self.query_one(SequenceDiagram)
        diagram.side_letters = context.view.side_letters
        diagram.paint(self.flight)
        history = self.query_one("#lab-told", WrappedText)
        before = history.plain
        history.show(*self._history_lines())
        self._follows_steps |= history.plain != before
        if self._follows_steps:
            self.query_one("#lab-steps").scroll_end(animate=False)

    def action_scroll_steps(self, direction: int) -> None:
        """Scroll the step history and the diagram by half a panel.

        A single step can produce more events than fit in the panel.
        """
        self._follows_steps = False
        steps = self.query_one("#lab-steps")
        steps.scroll_relative(y=direction * max(1, steps.size.height // 2), animate=False)
        diagram = self.query_one(SequenceDiagram)
        diagram.scroll_rows(direction * max(1, diagram.size.height // 3))

    def _history_lines(self) -> list[Text]:
        """Return the recent steps with their events, followed by the next steps to redo."""
        lines: list[Text] = []
        for step in self.lab.history[-STEPS_SHOWN:]:
            lines.append(Text(f"> {step.line}", "bold"))
            if step is self.lab.history[-1]:
                for text, entry in describe_entries(step.entries):
                    lines.append(Text(f"  {text}", PLAIN if entry is None else entry_style(entry)))
            else:
                lines += [Text(f"  {event}", DIM) for event in step.events]
        if self._is_guided:
            return lines or [Text("no steps yet", DIM)]
        if self.lab.redo_stack:
            lines.append(Text("Press the right arrow key to run the next step:"))
            lines += [
                Text(f"> {line}", DIM) for line in self.lab.redo_stack[: -NEXT_SHOWN - 1 : -1]
            ]
        return lines or [Text(line) for line in FIRST_STEPS]

    def paint_messages(self, context: RenderContext) -> None:
        """List the messages in flight, which also updates `flight`."""
        in_flight = self.lab.cluster.in_flight
        rows: list[Row] = []
        self._flights = {}
        for name, flight in in_flight.with_selectors():
            label = flight.label
            style = WARN if flight.step == len(self.lab.history) else ""
            style = BAD if is_rejection(flight.message) else style
            link = f"{flight.sender}>{flight.receiver}"
            cells = (link, label.kind.word, label.key, label.text)
            if not context.matches(*cells):
                continue
            if len(rows) == MESSAGES_SHOWN:
                more = ("...", f"{len(in_flight.flights):,}", "total", "/ to filter")
                rows.append(Row("more", tuple(Cell(cell, DIM) for cell in more)))
                break
            self._flights[name] = flight
            rows.append(Row(name, tuple(Cell(cell, style) for cell in cells)))
        titles = ("LINK", "KIND", "KEY", "CONTENT")
        _show_list(self.table, titles, rows, context.empty_message("no messages in flight"))

    def _paint_records(self, context: RenderContext) -> None:
        """Show each node's record for the keys that clients requested, most recent first.

        If a column per node would cut off the records, list each distinct record with its nodes.
        """
        cluster = self.lab.cluster
        names = cluster.config.names
        rows = []
        for key in list(reversed(cluster.requested_keys))[:KEYS_SHOWN]:
            records = [cluster.stored_content(name, key) for name in names]
            rows.append(
                Row(
                    format_bytes(key),
                    (Cell(format_bytes(key), "bold"), *map(_record_cell, records)),
                )
            )
        table = self.query_one("#lab-copies", FixedTable)
        columns = _fitted_columns(("KEY", *names), rows, FILL_WIDTH)
        if sum(column.width + 1 for column in columns) + SCROLLBAR_WIDTH <= table.size.width:
            columns[1:] = [column._replace(max_width=FILL_WIDTH) for column in columns[1:]]
            table.show(columns, rows, "no keys yet")
        else:
            grouped = [group for row in rows for group in _group_by_record(row, names)]
            _show_list(table, ("KEY", "NODES", "RECORD"), grouped, "no keys yet")

    # ------------------------------------------------------------ steps

    def action_on_message(self, verb: str) -> None:
        """Apply a step verb to the message under the cursor."""
        if self.flight is not None:
            self.post_message(self.Takes(self._step(verb)))
        elif self.lab.cluster.in_flight.flights:
            self.show_message("no message selected")
        else:
            self.show_message("no messages in flight", "press p to write a key")

    def action_delay(self) -> None:
        """Prompt for a delay to apply to the message under the cursor."""
        if self.flight is not None:
            self.post_message(self.Takes(self._step("delay"), is_whole=False))

    def _step(self, verb: str) -> str:
        return f"{verb} {self.table.cursor_key}"

    def menu(self, context: RenderContext) -> Menu | None:
        """Return the action menu for the message under the cursor."""
        flight = self.flight
        if flight is None:
            return None
        label = flight.label
        lines = [f"{flight.sender} {label.sent_to(flight.receiver)}.", label.line]
        verbs = {"d": "deliver", "x": "drop", "y": "duplicate"}
        choices = [MenuItem(key, verb, f"on_message('{verb}')") for key, verb in verbs.items()]
        return Menu(flight.name, lines, [*choices, MenuItem("l", "delay", "delay")])
