"""The conflicts page, which compares siblings side by side and resolves them.

It also lists the divergent keys, whose concurrent versions have not met. Those cannot be resolved
yet, because no coordinator can read all of their versions.
"""

import heapq
from collections.abc import Callable, Iterator

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions import resolve as settling
from kvctl.dashboard.actions.action import Action, abbreviate
from kvctl.dashboard.actions.context_menu import Menu, MenuItem, conflict_menu_items, key_menu_items
from kvctl.dashboard.dialogs.edit import EditDialog
from kvctl.dashboard.edits import CONTINUE_HINT, Edit
from kvctl.dashboard.exit_report import Draft
from kvctl.dashboard.model.explanations import Explanation, explain_siblings
from kvctl.dashboard.model.sibling_clocks import (
    PROMPT_RESCAN_KEYS_MAX,
    newest_sibling,
    scan_fingerprint,
    unlisted_divergent_keys,
)
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.activity_pane import ActivityPane
from kvctl.dashboard.widgets.conflict_guide import introduction_lines, resolution_lines
from kvctl.dashboard.widgets.divergent_text import (
    DIVERGED,
    describe_further_versions,
    describe_search_limits,
    divergent_lines,
)
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, COUNTED, DIM, OK, WARN
from kvctl.dashboard.widgets.key_hints import Key, cluster_key
from kvctl.dashboard.widgets.node_rows import format_age
from kvctl.dashboard.widgets.sibling_panes import sibling_lines, summarize_value
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.text.dots import format_dot
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.errors import StoreError
from kvctl_node.protocol.events import SiblingCreated, SiblingsSettled, types_by_kind

RESCAN_INTERVAL_MS = 15_000
"""The interval between scans while no node reports a change of siblings."""
RETRY_AFTER_MS = 2000
"""The interval between scans after a failed or partial scan."""
EVENTS_HEIGHT = 6

COLUMNS = (
    Column("", 1),
    Column("KEY", 24),
    Column("SIBLINGS", 8, right=True),
    Column("NEWEST", 6, right=True),
    Column("DOTS AND VALUES", 20, max_width=FILL_WIDTH),
)

_RESOLVE_ITEMS = (
    MenuItem("t", "keep the selected sibling", "take"),
    MenuItem("m", "merge siblings line by line", "merge"),
    MenuItem("e", "edit the value", "edit"),
    MenuItem("v", "mark for bulk resolution", "mark"),
)


class ConflictsPage(Page):
    """The page that lists keys with siblings, and divergent keys."""

    NAME = "conflicts"
    SUMMARY = "inspect and resolve siblings"
    KEYS = (
        Key("left/right", "sibling", "choose({})", about="Select the previous or next sibling."),
        cluster_key("t", "keep", "take", "Keep the selected sibling and discard the others."),
        cluster_key(
            "m", "merge", "merge", "Merge the siblings' values, keeping every distinct line."
        ),
        cluster_key("e", "edit", "edit", "Write a new value that replaces all the siblings."),
        cluster_key(
            "v", "mark", "mark", "Mark a key. Press t or m to resolve all marked conflicts."
        ),
        cluster_key("V", "mark all", "mark_all", "Mark or unmark all the listed keys."),
        Key("I", "copies", "inspect", about="Show each node's copy of the selected key."),
        Key("l", "rescan", "look", about="Repeat the scan for keys with siblings."),
    )

    DEFAULT_CSS = f"""
    ConflictsPage #conflict-keys {{ height: auto; max-height: 50%; }}
    ConflictsPage #scan-problem {{ display: none; height: auto; max-height: 4; }}
    ConflictsPage #siblings {{ height: 1fr; link-style-hover: underline; }}
    ConflictsPage #conflict-events {{ display: none; height: {EVENTS_HEIGHT}; }}
    """

    def __init__(self) -> None:
        super().__init__()
        self._sibling_index = 0
        self._sibling_key = ""
        self._keys: dict[str, KeyConflict] = {}
        self._divergent: dict[str, KeyConflict] = {}
        self._marked: frozenset[str] = frozenset()
        self._row_inputs: tuple[object, ...] = ()
        """The inputs of the current rows, kept to avoid rebuilding thousands of rows per paint."""
        self._rows: list[tuple[Row, int]] = []
        """Each listed key's row without its age, and the time of its newest sibling or 0."""
        self._aged_s: int | None = None
        """The second in which the rows last got their ages."""
        self._failure = ""
        """Why the last scan failed, or "" if it returned a result."""

    def compose(self) -> ComposeResult:
        yield WrappedText(id="scan-problem")
        yield panel("keys with conflicts", SortedTable(id="conflict-keys"))
        yield panel("siblings", TextPane(id="siblings"))
        events = ActivityPane(
            types_by_kind((SiblingCreated, SiblingsSettled)), id="conflict-events"
        )
        yield panel("recent sibling events", events)

    # ------------------------------------------------------------ scanning and display

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Return a scan for conflicts if one is due.

        A scan is due periodically, and whenever a node's siblings or reachability change.
        """
        interval_ms = RETRY_AFTER_MS if self.awaits_recovery else RESCAN_INTERVAL_MS
        if not self.claim_lookup(scan_fingerprint(view), view.at_ms, interval_ms):
            return None
        return lambda reader: reader.conflicts()

    @property
    def awaits_recovery(self) -> bool:
        scan = self.host.view.siblings
        return bool(self._failure or (scan and scan.gaps))

    def receive_lookup(self, result: object) -> None:
        """Clear the failure of an earlier scan."""
        self._failure = ""
        self.revision += 1

    def on_lookup_failed(self, error: StoreError) -> None:
        """Show the failure on this page until a scan succeeds."""
        self._failure = error.message
        self.revision += 1

    def reset_lookups(self) -> None:
        """Discard errors, and make a new scan due."""
        self.invalidate_lookup()
        self._failure = ""

    def action_look(self) -> None:
        """Scan as soon as possible."""
        self.invalidate_lookup()
        self.host.request_lookup()

    @property
    def conflict(self) -> KeyConflict | None:
        """The key under the cursor, if it has siblings."""
        return self._keys.get(self.table.cursor_key)

    @property
    def divergent(self) -> KeyConflict | None:
        """The key under the cursor, if its versions have not met."""
        return self._divergent.get(self.table.cursor_key) if self._divergent else None

    @property
    def offered_keys(self) -> tuple[Key, ...]:
        if self.divergent is None:
            return self.KEYS
        return tuple(key for key in self.KEYS if key.name in ("I", "l"))

    @property
    def cursor_node(self) -> str:
        """The node that coordinated the selected sibling."""
        conflict = self.conflict
        return "" if conflict is None else conflict.versions[self._selected_index(conflict)].dot[0]

    @property
    def selected_key(self) -> str:
        selected = self.conflict or self.divergent
        return "" if selected is None else selected.key

    @property
    def breadcrumb(self) -> str:
        return self.selected_key

    def paint(self, context: RenderContext) -> None:
        if context.view.conflicts <= PROMPT_RESCAN_KEYS_MAX:
            self.hasten_lookup(scan_fingerprint(context.view))
        scan = context.view.siblings
        failure = "" if context.rewound_ms else self._failure
        self._paint_problem(context.view, failure)
        inputs = (
            scan,
            context.view.divergent_keys.keys,
            context.filter,
            self._marked,
            failure,
            context.kind,
        )
        if inputs != self._row_inputs:
            self._row_inputs = inputs
            self._keys = {} if scan is None else {conflict.key: conflict for conflict in scan.keys}
            self._marked &= self._keys.keys()
            self._divergent = {item.key: item for item in unlisted_divergent_keys(context.view)}
            listed = heapq.merge(self._keys.items(), sorted(self._divergent.items()))
            self._rows = [
                (_row(conflict, is_marked=conflict.key in self._marked), _newest_ms(conflict))
                for _, conflict in listed
                if context.matches(conflict.key)
            ]
            self._aged_s = None
        if self._aged_s != context.now_ms // 1000:
            self._aged_s = context.now_ms // 1000
            rows = [_with_age(row, written_ms, context.now_ms) for row, written_ms in self._rows]
            reachable = "reachable " if scan and scan.gaps else ""
            empty_message = context.empty_message(f"no {reachable}keys have siblings")
            if scan is None or (failure and not scan.keys):
                status = "no results yet" if failure else "scanning for keys with siblings..."
                in_replay = "the recording has no sibling data up to this point"
                empty_message = context.empty_message(
                    status, context.no_history("siblings up to this point", in_replay)
                )
            self.table.show(COLUMNS, rows, empty_message)
        self._paint_details(context, scan)

    def _paint_details(self, context: RenderContext, scan: ConflictScan | None) -> None:
        """Show the selected key's siblings. Advice and events get only the space that is left."""
        pane, events = self.query_one("#siblings", TextPane), self.query_one(ActivityPane)
        height = pane.size.height + EVENTS_HEIGHT * events.display
        conflict, can_act = self.conflict, not context.read_only
        if self.divergent is not None:
            lines = divergent_lines(self.divergent, pane.size.width, height)
        elif conflict is None or scan is None:
            lines = introduction_lines(list(context.view.nodes), can_act=can_act)
        else:
            lines = self._sibling_lines(context, scan, conflict, height)
            advice = resolution_lines(conflict, self._selected_index(conflict))
            if can_act and not self._marked_conflicts() and len(lines) + len(advice) <= height:
                lines += advice
        pane.border_title = "siblings" if self.divergent is None else "concurrent versions"
        pane.show(*lines)
        events.display = len(lines) + EVENTS_HEIGHT <= height
        events.paint(context)

    def _paint_problem(self, view: ClusterView, failure: str) -> None:
        """Show a banner above the list if it may be incomplete or out of date."""
        scan, problems = view.siblings, []
        if failure:
            problems.append(Text(f"the scan failed and will be retried: {failure}", BAD))
        elif scan and scan.gaps:
            problems.append(
                Text(f"partial list: {scan.gaps}; some keys may be missing or stale", WARN)
            )
        if limits := describe_search_limits(view):
            problems.append(
                Text(f"the search for concurrent versions is incomplete: {limits}", WARN)
            )
        banner = self.query_one("#scan-problem", WrappedText)
        banner.display = bool(problems)
        banner.show(*problems)

    def _sibling_lines(
        self, context: RenderContext, scan: ConflictScan, conflict: KeyConflict, height: int
    ) -> list[Text]:
        width = self.query_one("#siblings").size.width
        lines = sibling_lines(
            conflict,
            self._selected_index(conflict),
            max(20, width),
            max(3, height - 1),
            context.now_ms,
        )
        footer = Text(f"scanned {format_age(max(0, context.now_ms - scan.at_ms))} ago", DIM)
        if scan.has_more:
            footer.append(f"; only the first {len(scan.keys)} keys are listed", WARN)
        if further := describe_further_versions(conflict, context.view):
            footer.append(f"; {further}", WARN)
        return [*lines, footer]

    def menu(self, context: RenderContext) -> Menu | None:
        """Return a menu with the ways to resolve the selected key."""
        conflict = self.conflict
        create = conflict_menu_items(context)
        if (divergent := self.divergent) is not None:
            summary = (
                f"This key has {len(divergent.versions)} concurrent versions on different nodes."
            )
            return Menu(divergent.key, [summary], [*key_menu_items(divergent.key), *create])
        if conflict is None:
            return Menu(self.NAME, ["No key is selected."], create) if create else None
        node, count = conflict.versions[self._selected_index(conflict)].dot
        is_editable = all(version.is_complete_text for version in conflict.versions)
        offered = {"m": _is_text(conflict), "e": is_editable}
        resolve_items = [
            item for item in _RESOLVE_ITEMS if not context.read_only and offered.get(item.key, True)
        ]
        summary = f"This key has {len(conflict.versions)} siblings; {node}:{count} is selected."
        return Menu(
            conflict.key, [summary], [*resolve_items, *key_menu_items(conflict.key), *create]
        )

    def explanations(self, context: RenderContext) -> Iterator[Explanation | None]:
        """Explain the selected key's vector clocks first."""
        if self.conflict is not None:
            yield explain_siblings(self.conflict)
        yield from super().explanations(context)

    def _selected_index(self, conflict: KeyConflict) -> int:
        """Return the index of the selected sibling. A newly selected key starts at a live one."""
        if conflict.key != self._sibling_key:
            is_live = [version.value is not None for version in conflict.versions]
            self._sibling_key = conflict.key
            self._sibling_index = is_live.index(True) if any(is_live) else 0
        return min(self._sibling_index, len(conflict.versions) - 1)

    async def action_inspect(self) -> None:
        if self.selected_key:
            await self.app.run_action(f"inspect({self.selected_key!r})")

    def action_choose(self, by: int) -> None:
        """Select the previous or next sibling."""
        if self.conflict is not None:
            self.action_pick(self._selected_index(self.conflict) + by)

    def action_pick(self, index: int) -> None:
        """Select the sibling at `index`, or the nearest one."""
        if self.conflict is not None:
            self._sibling_index = min(max(0, index), len(self.conflict.versions) - 1)
            self.select_cursor_node(self.table)

    # ------------------------------------------------------------ marking

    def action_mark(self) -> None:
        """Toggle the mark on the key under the cursor, and move to the next key."""
        if self.conflict is not None:
            self._marked ^= {self.conflict.key}
            self.table.action_move(1)

    def action_mark_all(self) -> None:
        """Mark all listed keys with siblings, or unmark them if they are all marked."""
        listed = frozenset(row.key for row in self.table.rows if row.key in self._keys)
        self._marked = self._marked - listed if listed <= self._marked else self._marked | listed

    def step_back(self) -> bool:
        """Remove all marks."""
        had_marks = bool(self._marked)
        self._marked = frozenset()
        return had_marks

    def _marked_conflicts(self) -> list[KeyConflict]:
        """Return the marked keys that are listed. Those that the filter hides keep their marks."""
        if not self._marked:
            return []
        return [self._keys[row.key] for row in self.table.rows if row.key in self._marked]

    def _resolve_selection(
        self, build: Callable[[KeyConflict], Action | None], skip_reason: str
    ) -> None:
        """Resolve the listed keys that are marked, or else the key under the cursor.

        `build` returns each key's action, or None to skip the key with `skip_reason`.
        """
        conflicts = self._marked_conflicts() or [
            conflict for conflict in [self._conflict_to_resolve()] if conflict is not None
        ]
        actions = {
            conflict.key: action
            for conflict in conflicts
            if (action := build(conflict)) is not None
        }
        if skipped := len(conflicts) - len(actions):
            self.show_message(f"skipped {pluralize(skipped, 'key')}: {skip_reason}")
        if actions:
            self.invalidate_lookup()
            self.host.submit_action(settling.resolve_all(actions))

    # ------------------------------------------------------------ resolution

    def _conflict_to_resolve(self) -> KeyConflict | None:
        """Return the key under the cursor and schedule a rescan, or report that there is none."""
        conflict = self.conflict
        if self.divergent is not None:
            self.show_message("cannot resolve this key until its versions have met")
            return None
        if conflict is None:
            self.show_message("no key selected")
            return None
        self.invalidate_lookup()
        return conflict

    def action_take(self) -> None:
        """Keep the selected sibling, or the newest sibling of each marked key."""
        is_bulk = bool(self._marked_conflicts())

        def take(conflict: KeyConflict) -> Action | None:
            if is_bulk:
                return settling.keep_newest(conflict)
            return settling.keep_sibling(
                conflict, conflict.versions[self._selected_index(conflict)].dot
            )

        self._resolve_selection(take, "cannot determine which sibling is newest")

    def action_merge(self) -> None:
        """Merge the siblings line by line, for the marked keys or the key under the cursor."""
        self._resolve_selection(
            lambda conflict: settling.merge_siblings(conflict) if _is_text(conflict) else None,
            "only text values can be merged line by line",
        )

    def action_edit(self) -> None:
        """Open the editor on the siblings' merged lines, or on an unsaved draft."""
        conflict = self._conflict_to_resolve()
        if conflict is None or self.host.refuse_if_rewound():
            return
        if not all(version.is_complete_text for version in conflict.versions):
            words = command_arguments("resolve", [conflict.key], ["--merge", "CMD"])
            hint = Advice("run this command in a shell", words)
            self.show_message(
                "cannot edit this key: a sibling is too long or is not text", hint, words
            )
            return

        edits = self.host.edits
        unsaved = edits.unsaved.get(conflict.key)
        is_resumed = unsaved is not None
        if unsaved is not None and (unsaved.draft.ttl or unsaved.base is not None):
            self.show_message("this key's unsaved edit needs the key browser", CONTINUE_HINT)
            return

        def on_close(edit: Edit | None) -> None:
            if edit is None:
                self.show_message(f"edit canceled; {abbreviate(conflict.key)} is unchanged")
            else:
                action = settling.replace_siblings(conflict, edit.draft.text, is_resumed=is_resumed)
                self.host.submit_action(edits.saving(edit, action))

        merged = settling.merged_text(conflict)
        initial = unsaved or Edit(Draft(conflict.key, merged, "", merged.encode()))
        editor = EditDialog(initial.draft, is_resumed=is_resumed)
        edits.open_editor(editor, initial, on_close)


def _is_text(conflict: KeyConflict) -> bool:
    return all(version.type == "value" and version.enc == "utf-8" for version in conflict.versions)


def _newest_ms(conflict: KeyConflict) -> int:
    newest = newest_sibling(conflict)
    return 0 if newest is None else newest.written_ms


def _with_age(row: Row, written_ms: int, now_ms: int) -> Row:
    *start, values = row.cells
    age = Cell(format_age(max(0, now_ms - written_ms)) if written_ms else "-", DIM)
    return Row(row.key, (*start, age, values))


def _row(conflict: KeyConflict, *, is_marked: bool) -> Row:
    dots = "  ".join(
        f"{format_dot(version.dot)}={summarize_value(version)}" for version in conflict.versions
    )
    return Row(
        conflict.key,
        (
            Cell(COUNTED if is_marked else "", OK),
            Cell(conflict.key, "bold"),
            Cell(DIVERGED if conflict.is_divergent else str(len(conflict.versions)), WARN),
            Cell(dots),
        ),
    )
