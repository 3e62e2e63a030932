"""The logs page, which shows one node's log or all logs merged by time."""

from collections import deque
from datetime import datetime

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.dashboard.actions.context_menu import Menu
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.log_repeats import LogEntry, Repeats, collapse_repeats, message_pattern
from kvctl.dashboard.node_queries import LOG_LINES_MAX, LogLine
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.advice_text import AdviceText
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, PLAIN, TIMES, WARN, node_color
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.dashboard.widgets.sorted_table import TailTable
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.processes.logs import STAMP_LENGTH

COLUMNS = (
    Column("TIME", 12),
    Column("NODE", 7),
    Column("COUNT", 5, right=True),
    Column("MESSAGE", 20, max_width=FILL_WIDTH),
)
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
        Key("f", "repeats", "toggle_repeats", about="Expand or collapse repeated entries."),
        Key("enter", "full entry", about="Show the selected entry in full."),
        Key(
            "y",
            "copy",
            "app.copy_rows",
            about="Copy the selected entry, or those that you dragged over.",
        ),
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
        self._entries: deque[LogEntry] = deque(maxlen=LOG_LINES_MAX)
        self._severities: dict[str, int] = {}
        """The severity of each node's latest line, which a continuation line inherits."""
        self._collapses = True
        self._node_filter = ""
        self._min_severity = 0
        """The lowest severity that is displayed."""
        self._names: tuple[str, ...] = ()
        self._row_inputs: tuple[object, ...] = ()
        self._texts: dict[str, str] = {}

    def compose(self) -> ComposeResult:
        yield TextPane(id="log-nodes")
        yield panel("log", TailTable(id="log-lines"))
        yield AdviceText(id="log-line")

    # ------------------------------------------------------------ lookup and selection

    def lookup(self, view: ClusterView) -> Lookup | None:
        return lambda reader: reader.new_log_lines()

    def receive_lookup(self, result: object) -> None:
        assert isinstance(result, list)
        for line in result:
            entry = _parse(line, self._severities.get(line.node, 0))
            self._severities[line.node] = entry.severity
            self._entries.append(entry)
        self.revision += bool(result)

    def reset_lookups(self) -> None:
        self._entries.clear()
        self._severities.clear()
        self.revision += 1

    @property
    def cursor_node(self) -> str:
        """The node that the page is restricted to, or else the node of the selected line."""
        return self._node_filter or self.table.cursor_key.partition(" ")[0]

    def inherit_selection(self, name: str) -> None:
        """Select a node. If the page is restricted to one node, switch to this node's log."""
        super().inherit_selection(name)
        self._node_filter = self._node_filter and name

    def show_node(self, name: str) -> None:
        self._node_filter = name
        self.select_cursor_node(self.table)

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
        if self._node_filter:
            self.select_cursor_node(self.table)

    def action_choose_severity(self) -> None:
        """Raise the minimum severity, wrapping around to show everything."""
        self._min_severity = (self._min_severity + 1) % len(_SEVERITY_LABELS)

    def action_toggle_repeats(self) -> None:
        """Switch between one row per run of repeats and one row per entry."""
        self._collapses = not self._collapses

    # ------------------------------------------------------------ display

    def paint(self, context: RenderContext) -> None:
        self._names = tuple(context.view.nodes)
        newest = self._entries[-1] if self._entries else None
        filters = (self._node_filter, self._min_severity, context.filter, self._collapses)
        inputs = (self._names, filters, newest, context.kind)
        if inputs != self._row_inputs:
            self._row_inputs = inputs
            runs = self._matching_runs(context) if context.kind is FeedKind.LIVE else []
            self._texts = {run.first.key: _full_text(context, run) for run in runs}
            self.table.show(
                COLUMNS,
                [_row(context, run) for run in runs],
                context.empty_message(
                    "no matching log entries" if self._entries else "loading...",
                    context.no_history(
                        "logs", "recordings do not include logs; see the timeline page for events"
                    ),
                ),
            )
            self.query_one("#log-nodes", TextPane).show(self._filter_bar())
        self.query_one("#log-line", WrappedText).show(self._texts.get(self.table.cursor_key, ""))

    def _matching_runs(self, context: RenderContext) -> list[Repeats]:
        """Return the entries that pass the filters, with repeats collapsed if that is enabled."""
        entries = (
            entry
            for entry in self._entries
            if self._node_filter in ("", entry.node)
            and entry.severity >= self._min_severity
            and context.matches(entry.text)
        )
        if self._collapses:
            return collapse_repeats(entries)
        return [Repeats(entry, entry) for entry in entries]

    def _filter_bar(self) -> Text:
        text = Text()
        for name in ("", *self._names):
            text.append(f" {name or 'all'} ", "reverse" if name == self._node_filter else DIM)
        if self._min_severity:
            text.append(
                f"  {_SEVERITY_LABELS[self._min_severity]} only",
                f"bold {_STYLES[self._min_severity]}",
            )
        if not self._collapses:
            text.append("  repeats expanded", "bold")
        return text


def _parse(line: LogLine, previous_severity: int) -> LogEntry:
    is_stamped = line.text.startswith(line.at) and bool(line.at)
    message = line.text[STAMP_LENGTH + 1 :] if is_stamped else line.text
    try:
        at_ms = round(datetime.fromisoformat(line.at).timestamp() * 1000)
    except ValueError:
        at_ms = None
    return LogEntry(
        f"{line.node} {line.number}",
        line.node,
        at_ms,
        message.replace(" kvctl_node.", " ", 1),
        message_pattern(message) if is_stamped else None,
        line.text,
        _SEVERITIES.get(message.partition(" ")[0], previous_severity),
    )


def _format_time(entry: LogEntry) -> str:
    """Return the entry's local time, formatted as in the timeline, or "" if it has none."""
    return "" if entry.at_ms is None else format_local_time(entry.at_ms)


def _full_text(context: RenderContext, run: Repeats) -> str:
    text = context.shell.prose(run.last.text)
    if run.total == 1:
        return text
    return f"{text}  (the last of {run.total} since {_format_time(run.first)[:8]})"


def _row(context: RenderContext, run: Repeats) -> Row:
    entry = run.last
    return Row(
        run.first.key,
        (
            Cell(_format_time(entry), DIM),
            Cell(entry.node, node_color(context.node_indexes.get(entry.node, 0))),
            Cell(f"{TIMES}{run.total}" if run.total > 1 else "", "bold"),
            Cell(context.shell.prose(entry.message), _STYLES[entry.severity]),
        ),
        full_text=f"{entry.node} {_full_text(context, run)}",
    )
