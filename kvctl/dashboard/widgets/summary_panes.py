"""The overview's summaries of conflicts, hint queues and repairs, each of which opens its page.

A summary is a box if there is room, and otherwise a single line:

    conflicts  1 key  cart  {n1:3} pears | {n1:1, n4:1} bread
    hints      52 pending  target down: n1→n3 40, n4→n3 12
    repair     2 pairs differ in 5 ranges; n3 is behind; press F to repair

A summary says that there is nothing to report only for the nodes that respond.
"""

from collections.abc import Sequence
from itertools import chain, groupby, repeat
from textwrap import wrap
from typing import ClassVar

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.events import Click

from kvctl.analysis.cluster_view.observation import (
    ConflictScan,
    DivergentKeys,
    KeyConflict,
    SiblingVersion,
)
from kvctl.analysis.cluster_view.snapshot import Onset
from kvctl.analysis.keys.write_clock import WriteClock, format_clock
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.convergence import SyncState
from kvctl.dashboard.model.hint_queues import DELIVERED, QueueStatus, hint_queues
from kvctl.dashboard.model.overview_layout import SUMMARY_BOX_MAX
from kvctl.dashboard.model.repairs import current_repairs, list_repairs
from kvctl.dashboard.model.short_keys import shorten_key
from kvctl.dashboard.model.sibling_clocks import (
    count_conflicted_keys,
    last_written_ms,
    newest_conflicts,
    unlisted_divergent_keys,
)
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.convergence_text import (
    convergence_lines,
    describe_silence,
    repair_remedy,
    with_remedy,
)
from kvctl.dashboard.widgets.divergent_text import DIVERGED
from kvctl.dashboard.widgets.glyphs import ARROW, BAD, DIM, OK, THICK_LINE, WARN
from kvctl.dashboard.widgets.node_rows import format_count, format_onset, name_color
from kvctl.dashboard.widgets.repair_bar import (
    past_repair_text,
    progress_bar,
    repair_line,
    repair_style,
)
from kvctl.dashboard.widgets.sibling_panes import summarize_value
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.engine.repair_progress import RepairProgress
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl.text.width import cell_width, fit_to_width, stabilize_width

LABEL_WIDTH = 11
AGES_WIDTH_MIN = 56
"""The width from which a box of conflicts also shows their ages."""
STATE_WIDTH = 14
REPAIR_HEIGHT = 3
STILL_SEARCHING = "looking for concurrent versions..."


class SummaryPane(TextPane, can_focus=True):
    """A summary of one page."""

    DEFAULT_CSS = """
    SummaryPane.panel { width: 1fr; height: 100%; }
    SummaryPane.-line:focus { text-style: reverse; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [Binding("enter", "open", "open", show=False)]
    ALLOW_SELECT = False
    PAGE: ClassVar[str]
    LABEL: ClassVar[str]
    """The word that starts the single line."""
    TITLE: ClassVar[str]
    EMPTY: ClassVar[str]
    EMPTY_SO_FAR: ClassVar[str]
    """The replacement for `EMPTY` while some nodes do not respond."""
    ABOUT: ClassVar[str]
    """A sentence for an empty box, which says what would appear in it."""

    async def action_open(self) -> None:
        """Switch to the page that this pane summarizes."""
        await self.app.run_action(f"show_page('{self.PAGE}')")

    async def on_click(self, event: Click) -> None:
        if "@click" not in event.style.meta:  # Advice has an action of its own.
            await self.action_open()

    def paint(self, context: RenderContext, width: int, height: int | None) -> None:
        """Fill a box whose content has this size, or a single line if `height` is None."""
        self.set_class(height is not None, "panel").set_class(height is None, "-line")
        if height is None:
            line = self.summary_line(context, width - LABEL_WIDTH)
            line = line or Text("; ".join(self.empty_lines(context)), DIM)
            self.show(Text.assemble((self.LABEL.ljust(LABEL_WIDTH), "bold"), line))
        elif lines := self.box_lines(context, width, height):
            self.show(*lines)
        elif context.view.silent or self.is_unknown(context):
            self.show(*_wrapped(self.empty_lines(context), width)[:height])
        else:
            about = [Text(), *_wrapped([self.ABOUT], width)]
            if len(about) < height:
                self.show(self.EMPTY, *about)
            else:
                self.show(self.EMPTY)

    def is_unknown(self, context: RenderContext) -> bool:
        """Return whether too few nodes respond to say that there is nothing to report."""
        return len(context.view.silent) == len(context.view.nodes)

    def empty_lines(self, context: RenderContext) -> list[str]:
        """Say that there is nothing to report, as far as that is known."""
        silence = describe_silence(context)
        if self.is_unknown(context):
            return [f"unknown: {silence or 'the replicas are rebuilding'}"]
        return [self.EMPTY_SO_FAR, silence] if silence else [self.EMPTY]

    def summary_line(self, context: RenderContext, width: int) -> Text | None:
        """Return the single line, or None if there is nothing to report."""
        raise NotImplementedError

    def box_lines(self, context: RenderContext, width: int, height: int) -> list[Text]:
        """Return at most `height` lines, or none if there is nothing to report."""
        raise NotImplementedError


class ConflictSummary(SummaryPane):
    """The most recently written keys that have siblings or are divergent, with their versions."""

    PAGE = LABEL = "conflicts"
    TITLE = "vector clock conflicts"
    EMPTY = "no keys have siblings"
    EMPTY_SO_FAR = "no siblings on the responding nodes"
    ABOUT = "Concurrent writes to a key become siblings once they reach the same replica."
    failure = ""
    """Why the last scan failed, or "" if it returned a result."""
    _sources: tuple[ConflictScan | None, DivergentKeys | None] = (None, None)
    _sorted: Sequence[KeyConflict] = ()
    """The newest keys in `_sources`, kept because a scan may have thousands."""

    def is_unknown(self, context: RenderContext) -> bool:
        return super().is_unknown(context) or context.view.unobserved_ranges > 0

    def _newest(self, context: RenderContext) -> Sequence[KeyConflict]:
        scan, report = context.view.siblings, context.view.divergent_keys
        if scan is not self._sources[0] or report is not self._sources[1]:
            divergent = unlisted_divergent_keys(context.view)
            self._sources = scan, report
            self._sorted = newest_conflicts(
                [*(scan.keys if scan else ()), *divergent], SUMMARY_BOX_MAX
            )
        # The counts are newer than the scan, whose conflicts may all have been resolved since.
        return [item for item in self._sorted if context.view.conflicts or item.is_divergent]

    def empty_lines(self, context: RenderContext) -> list[str]:
        searching = [STILL_SEARCHING] if context.view.divergent_keys.ranges_pending else []
        return [*super().empty_lines(context), *searching]

    def _problem(self, context: RenderContext) -> str:
        """Return why the list of keys is missing, incomplete or out of date, or ""."""
        scan = context.view.siblings
        if self.failure and context.kind is FeedKind.LIVE:
            return f"the scan failed: {self.failure}"
        if context.view.unobserved_ranges or (context.view.conflicts and scan and scan.gaps):
            return "some ranges could not be scanned"
        if self._newest(context):
            report = context.view.divergent_keys
            return "the list may be incomplete" if report.has_more or report.ranges_pending else ""
        if context.kind is FeedKind.LIVE:
            return "scanning..."
        return "not in the recording" if context.rewound_ms is None else "not scanned at the time"

    def summary_line(self, context: RenderContext, width: int) -> Text | None:
        if not (total := count_conflicted_keys(context.view)):
            return None
        report = context.view.divergent_keys
        at_least = "at least " if report.has_more or report.ranges_pending else ""
        line = Text.assemble((at_least + pluralize(total, "key"), WARN), "  ")
        if self.failure or not self._newest(context):
            return line.append(self._problem(context), DIM)
        conflict = self._newest(context)[0]
        versions = (
            Text.assemble(
                _version_text(context, version, _fitting_clock(version, width // 4)),
                " ",
                summarize_value(version),
            )
            for version in conflict.versions
        )
        line.append(f"{_clip(conflict.key, width // 4)}  ", "bold")
        if conflict.is_divergent:
            line.append(f"({DIVERGED})  ", WARN)
        return line + Text(" | ").join(versions)

    def box_lines(self, context: RenderContext, width: int, height: int) -> list[Text]:
        total, problem = count_conflicted_keys(context.view), self._problem(context)
        if not total:
            is_searching = context.view.divergent_keys.ranges_pending
            return _wrapped(self.empty_lines(context), width)[:height] if is_searching else []
        conflicts = self._newest(context)
        room = height - 1 if problem or total > 1 else height
        listed = list(conflicts[:1])
        for conflict in conflicts[1:]:
            if sum(len(item.versions) for item in (*listed, conflict)) > room:
                break
            listed.append(conflict)
        lines = _conflict_lines(context, listed, width)
        if len(lines) > room:
            noun = f"versions ({DIVERGED})" if listed[0].is_divergent else "siblings"
            more = Text(f"and {len(lines) - room + 1} more {noun}", DIM)
            lines[max(1, room - 1) :] = [more]
        if problem:
            lines.append(Text(problem, DIM))
        elif total > len(listed):
            lines.append(Text(f"and {pluralize(total - len(listed), 'more key')}", DIM))
        if any(conflict.is_divergent for conflict in listed):
            about = [Text(), *_wrapped([self.ABOUT], width)]
            lines += about if len(lines) + len(about) <= height else []
        return lines


def _conflict_lines(context: RenderContext, conflicts: list[KeyConflict], width: int) -> list[Text]:
    """Return a line for each sibling, with the key in front of the first."""
    rows = []
    for conflict in conflicts:
        key, written_ms = _clip(conflict.key, width // 3), last_written_ms(conflict)
        age = format_onset(Onset(written_ms) if written_ms else None, context.now_ms)
        labels = [key, f"({DIVERGED})"] if conflict.is_divergent else [key]
        for label, version in zip(chain(labels, repeat("")), conflict.versions, strict=False):
            clock = _version_text(context, version, _fitting_clock(version, width // 2))
            value = Text(summarize_value(version))
            if version.holders:
                value.append(f"  on {format_names(version.holders)}", DIM)
            rows.append((label, age, clock, value))
            age = ""
    key_width = max((cell_width(key) for key, *_ in rows), default=0)
    version_width = min(width // 2, max((row[2].cell_len for row in rows), default=0))
    lines = []
    for key, age, clock, value in rows:
        clock.truncate(version_width, overflow="ellipsis", pad=True)
        ages = [(f"{age:>4}  ", DIM)] if width >= AGES_WIDTH_MIN else []
        name = (fit_to_width(key, key_width), f"bold {WARN}")
        lines.append(Text.assemble(*ages, name, "  ", clock, "  ", value))
    return lines


def _fitting_clock(version: SiblingVersion, width: int) -> WriteClock | None:
    """Return the sibling's vector clock if it is known and fits in `width`."""
    clock = version.clock
    return clock if clock and len(format_clock(clock)) <= width else None


def _version_text(
    context: RenderContext, version: SiblingVersion, clock: WriteClock | None
) -> Text:
    """Return `clock` in the color of the sibling's node, or the sibling's dot if that is None."""
    node, counter = version.dot
    text = format_clock(clock) if clock else f"{node}:{counter}"
    return Text(stabilize_width(text), name_color(context, node))


class HintSummary(SummaryPane):
    """The hint queues by holder and target, with the reason that they are not draining."""

    PAGE = LABEL = "hints"
    TITLE = "hint queues"
    EMPTY = "no pending hints"
    EMPTY_SO_FAR = "no hints on the responding nodes"
    ABOUT = "A node stores hints for the writes that an unreachable replica misses."

    def summary_line(self, context: RenderContext, width: int) -> Text | None:
        queues = [queue for queue in hint_queues(context.view) if queue.pending]
        if not queues:
            return None
        total = context.view.hints_total
        count = f"{total:,}+" if context.view.silent else f"{total:,}"
        line = Text.assemble((f"{count} pending" if total else "unknown", WARN))
        queues.sort(key=lambda queue: (not queue.is_blocked, queue.state))
        for state, group in groupby(queues, key=lambda queue: queue.state):
            same = list(group)
            pairs = (_pair_text(context, queue, ARROW) + f" {queue.pending}" for queue in same)
            line.append(f"  {state}: ", _state_style(same[0])).append_text(Text(", ").join(pairs))
        return line

    def box_lines(self, context: RenderContext, width: int, height: int) -> list[Text]:
        known = hint_queues(context.view)
        queues = [queue for queue in known if queue.pending]
        if not queues:
            delivered = [queue for queue in known if queue.state == DELIVERED]
            if not delivered:
                return []
            delivered_ms = max(queue.history.at_ms for queue in delivered)
            age = format_onset(Onset(delivered_ms), context.now_ms)
            targets = format_names({queue.target for queue in delivered})
            outcome = f"delivered to {targets} {age} ago"
            return [*_wrapped(self.empty_lines(context), width, ""), Text(outcome, OK)][:height]
        notes = _wrapped(self._notes(context), width)
        listed = queues if len(queues) <= height else queues[: height - 1]
        pairs = [_pair_text(context, queue, f" {ARROW} ") for queue in listed]
        pair_width = max(pair.cell_len for pair in pairs)
        peak = max(queue.history.peak[1].count for queue in listed)
        count_width = max(3, len(format_count(peak)))
        bar_width = max(0, width - pair_width - count_width - STATE_WIDTH - 5)
        lines = []
        for queue, pair in zip(listed, pairs, strict=True):
            pair.truncate(pair_width, pad=True)
            bar = THICK_LINE * -(-bar_width * queue.pending // peak)
            depth = f" {format_count(queue.pending):>{count_width}} {bar:<{bar_width}}  "
            state = (queue.state, _state_style(queue))
            lines.append(Text.assemble(pair, " ", (depth, WARN), state))
        if others := [queue.pending for queue in queues[len(listed) :]]:
            more = f"and {pluralize(sum(others), 'hint')} in {pluralize(len(others), 'more queue')}"
            lines.append(Text(more, DIM))
        return [*lines, *notes][:height]

    def _notes(self, context: RenderContext) -> list[str]:
        """Say whose hints are unknown. The queues last seen on those nodes are listed as stale."""
        if not context.view.hints_total:
            return self.empty_lines(context)
        return [f"unknown on {format_names(context.view.silent)}"] if context.view.silent else []


def _pair_text(context: RenderContext, queue: QueueStatus, arrow: str) -> Text:
    holder, target = (
        (stabilize_width(name), name_color(context, name)) for name in (queue.holder, queue.target)
    )
    return Text.assemble(holder, (arrow, DIM), target)


def _state_style(queue: QueueStatus) -> str:
    return BAD if queue.is_blocked else OK


class RepairSummary(SummaryPane):
    """Whether the replicas agree, followed by the running repairs and then the latest ones."""

    PAGE = "merkle"
    LABEL = "repair"
    TITLE = "Merkle repair"
    ABOUT = "Replicas compare Merkle trees, and exchange only the keys that differ."
    selected_node = ""
    """The node that F would repair."""

    def summary_line(self, context: RenderContext, width: int) -> Text | None:
        repairs, sync = current_repairs(context.view), context.convergence
        parts = convergence_lines(context)
        if repairs and repairs[0].is_active:
            count = pluralize(sync.ranges, "range differs", "ranges differ")
            parts = [Text(count, WARN)] if sync.ranges else []
        if repairs and (repairs[0].is_active or sync.state is not SyncState.DIVERGED):
            parts.append(repair_line(repairs[0], context.now_ms, width))
            if len(repairs) > 1:
                parts[-1].append(f"  +{len(repairs) - 1} more", DIM)
        return with_remedy(parts, repair_remedy(context, self.selected_node), width)

    def box_lines(self, context: RenderContext, width: int, height: int) -> list[Text]:
        repairs = list_repairs(context.view)
        active = [repair for repair in repairs if repair.is_active]
        lines = convergence_lines(context)
        is_converged = len(lines) == 1 and lines[0].style == OK
        remedy = repair_remedy(context, self.selected_node)
        advice = list(remedy.wrap(self.app.console, max(1, width))) if remedy else []
        repair_height = REPAIR_HEIGHT if active else 0
        lines = lines[: max(1, height - len(advice) - repair_height)] + advice
        for index, repair in enumerate(active):
            block = _repair_lines(repair, width)
            room = height - len(lines)
            reserved = 1 if index + 1 < len(active) else 0  # for the line that counts the rest
            if index > 0 and len(block) + reserved > room:
                return [*lines[: height - 1], Text(f"and {len(active) - index} more", DIM)]
            lines += block[:room]
        if is_converged and not repairs:
            notes = [self.ABOUT]
        else:
            notes = [past_repair_text(repair, context.now_ms) for repair in repairs[len(active) :]]
        for text in notes:
            block = _wrapped([text], width)
            if len(lines) + len(block) > height:
                break
            if len(lines) + len(block) < height:
                lines.append(Text())
            lines += block
        return lines


def _repair_lines(repair: RepairProgress, width: int) -> list[Text]:
    """Return the title of an active repair with a bar, the keys done, and the outlook."""
    title, style = stabilize_width(repair.title), repair_style(repair)
    share = f"{int(100 * repair.fraction):>4}%" if repair.total is not None else ""
    bar = progress_bar(repair, max(0, width - cell_width(title) - len(share) - 1))
    return [
        Text.assemble((title, "bold"), " ", bar, (share, style)),
        Text(repair.amount),
        *_wrapped([repair.outlook], width, style),
    ]


def _wrapped(sentences: list[str], width: int, style: str = DIM) -> list[Text]:
    return [Text(line, style) for text in sentences for line in wrap(text, max(1, width))]


def _clip(key: str, width: int) -> str:
    return shorten_key(key, max(4, width))
