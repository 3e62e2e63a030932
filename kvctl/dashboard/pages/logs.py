"""The logs page, which shows one node's log or all logs merged by time."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from datetime import datetime

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.cluster.monitoring.logs import STAMP_LENGTH
from kvctl.dashboard.actions.context_menu import Menu
from kvctl.dashboard.node_queries import LOG_LINES_MAX, LogLine
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, Cell, Column, FixedTable, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, PLAIN, WARN, node_color
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.dashboard.widgets.sorted_table import TailTable
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText

COLUMNS = (Column("TIME", 12), Column("NODE", 7), Column("MESSAGE", 20, max_width=FILL_WIDTH))
_SEVERITIES = {"DEBUG": 0, "INFO": 0, "WARN": 1, "WARNING": 1, "ERROR": 2, "CRITICAL": 2}
_STYLES = (PLAIN, WARN, BAD)
"""The style of each severity."""
_SEVERITY_LABELS = ("", "warnings and errors", "errors")
"""The filter's label for each minimum severity."""


class LogsPage(Page):
    """The page that tails the nodes' logs."""

    NAME = "logs"
    SUMMARY = "node logs, merged by time"
    KEYS = (
        Key("left/right", "node", "choose({})", about="Show the log of one node, or of all nodes."),
        Key(
            "v",
            "severity",
            "choose_severity",
            about="Cycle the severity filter: warnings, errors or all.",
        ),
        Key("enter", "full entry", about="Show the selected entry in full."),
        Key("up/down", "scroll", about="Select an older or newer entry."),
        Key("end", "follow", about="Jump to the newest entry and follow the log."),
        Key("/", "search", about="Filter the entries by the text that you type."),
    )
    DEFAULT_CSS = """
    LogsPage #log-nodes { height: 1; }
    LogsPage #log-lines { height: 1fr; }
    LogsPage #log-line { height: auto; max-height: 5; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._lines: deque[LogLine] = deque(maxlen=LOG_LINES_MAX)
        self._node_filter = ""
        self._min_severity = 0
        """The lowest severity that is displayed."""
        self._names: tuple[str, ...] = ()
        self._row_inputs: tuple[object, ...] = ()
        self._texts: dict[str, str] = {}

    def compose(self) -> ComposeResult:
        yield TextPane(id="log-nodes")
        yield panel("log", TailTable(id="log-lines"))
        yield WrappedText(id="log-line")

    # ------------------------------------------------------------ lookup and selection

    def lookup(self, view: ClusterView) -> Lookup | None:
        return lambda reader: reader.new_log_lines()

    def receive_lookup(self, result: object) -> None:
        assert isinstance(result, list)
        if result:
            self._lines.extend(result)
            self.revision += 1

    def reset_lookups(self) -> None:
        self._lines.clear()
        self.revision += 1

    @property
    def selection_table(self) -> FixedTable | None:
        """The log table, or None if the page is restricted to one node."""
        return None if self._node_filter else self.table

    @property
    def selected_node(self) -> str:
        """The node that the page is restricted to, or else the node of the selected line."""
        return self._node_filter or self.table.cursor_key.partition(" ")[0]

    def show_node(self, name: str) -> None:
        self._node_filter = name

    def menu(self, context: RenderContext) -> Menu | None:
        """Return a menu that shows the selected line in full."""
        key = self.table.cursor_key
        if key not in self._texts:
            return None
        return Menu(f"log entry from {key.partition(' ')[0]}", [self._texts[key]])

    def action_choose(self, by: int) -> None:
        """Cycle between all logs and each node's log."""
        choices = ("", *self._names)
        index = choices.index(self._node_filter) if self._node_filter in choices else 0
        self._node_filter = choices[(index + by) % len(choices)]

    def action_choose_severity(self) -> None:
        """Raise the minimum severity, wrapping around to show everything."""
        self._min_severity = (self._min_severity + 1) % len(_SEVERITY_LABELS)

    # ------------------------------------------------------------ display

    def paint(self, context: RenderContext) -> None:
        self._names = tuple(context.view.nodes)
        newest = self._lines[-1] if self._lines else None
        inputs = (self._names, self._node_filter, self._min_severity, context.filter, newest)
        if inputs != self._row_inputs:
            self._row_inputs = inputs
            lines = list(self._matching_lines(context))
            self._texts = {_key(line): line.text for line, _ in lines}
            self.table.show(
                COLUMNS,
                [_row(context, line, severity) for line, severity in lines],
                context.empty_message(
                    "no matching log entries" if self._lines else "loading...",
                    "recordings do not include logs; see the timeline page for events",
                ),
            )
            self.query_one("#log-nodes", TextPane).show(self._filter_bar())
        self.query_one("#log-line", WrappedText).show(self._texts.get(self.table.cursor_key, ""))

    def _matching_lines(self, context: RenderContext) -> Iterator[tuple[LogLine, int]]:
        """Yield the lines that pass the filters, with their severity.

        A continuation line inherits the severity of the same node's previous line.
        """
        latest: dict[str, int] = {}
        for line in self._lines:
            level = _strip_timestamp(line).partition(" ")[0]
            severity = latest[line.node] = _SEVERITIES.get(level, latest.get(line.node, 0))
            is_selected = not self._node_filter or line.node == self._node_filter
            if is_selected and severity >= self._min_severity and context.matches(line.text):
                yield line, severity

    def _filter_bar(self) -> Text:
        text = Text()
        for name in ("", *self._names):
            text.append(f" {name or 'all'} ", "reverse" if name == self._node_filter else DIM)
        if self._min_severity:
            text.append(
                f"  {_SEVERITY_LABELS[self._min_severity]} only",
                f"bold {_STYLES[self._min_severity]}",
            )
        return text


def _key(line: LogLine) -> str:
    return f"{line.node} {line.number}"


def _strip_timestamp(line: LogLine) -> str:
    """Return the line's text without its leading timestamp."""
    is_stamped = line.text.startswith(line.at) and bool(line.at)
    return line.text[STAMP_LENGTH + 1 :] if is_stamped else line.text


def _format_time(line: LogLine) -> str:
    """Return the line's UTC timestamp in local time, formatted as in the timeline.

    Return "" if the line has no timestamp.
    """
    try:
        return format_local_time(round(datetime.fromisoformat(line.at).timestamp() * 1000))
    except ValueError:
        return ""


def _row(context: RenderContext, line: LogLine, severity: int) -> Row:
    return Row(
        _key(line),
        (
            Cell(_format_time(line), DIM),
            Cell(line.node, node_color(context.node_indexes.get(line.node, 0))),
            Cell(_strip_timestamp(line).replace(" kvctl_node.", " ", 1), _STYLES[severity]),
        ),
    )
