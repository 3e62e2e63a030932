"""The conflicts page, which compares siblings side by side and resolves them."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.explain import Explanation, explain_siblings
from kvctl.analysis.model.observation import ConflictsSeen, KeyConflict
from kvctl.analysis.model.state import ClusterView
from kvctl.analysis.sibling_clocks import newest_of
from kvctl.dashboard.actions import resolve as settling
from kvctl.dashboard.actions.action import Action, brief_text
from kvctl.dashboard.actions.menu import Choice, Menu, key_choices
from kvctl.dashboard.dialogs.edit import EditDialog
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import REST, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import ANSWERED, BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.key_names import Key
from kvctl.dashboard.widgets.node_rows import age_text
from kvctl.dashboard.widgets.sibling_panes import brief, sibling_lines
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.text.command_hints import command_words
from kvctl.text.plural import counted
from kvctl_node.errors import StoreError

AGAIN_AFTER_MS = 15_000
"""The interval between scans while no node reports a change in its conflict count."""
RETRY_AFTER_MS = 2000
"""The interval between scans after a failed or partial scan."""

COLUMNS = (
    Column("", 1),
    Column("KEY", 24),
    Column("SIBLINGS", 8, right=True),
    Column("NEWEST", 6, right=True),
    Column("DOTS AND VALUES", 20, most=REST),
)

_SETTLING = (
    Choice("t", "keep the selected sibling", "take"),
    Choice("m", "merge siblings line by line", "merge"),
    Choice("e", "edit the value", "edit"),
    Choice("v", "mark for bulk resolution", "mark"),
)


class ConflictsPage(Page):
    """The page that lists keys with siblings."""

    NAME = "conflicts"
    SUMMARY = "inspect and resolve siblings"
    KEYS = (
        Key("left/right", "sibling", "choose({})"),
        Key("t", "keep", "take", acts=True),
        Key("m", "merge lines", "merge", acts=True),
        Key("e", "edit", "edit", acts=True),
        Key("v", "mark", "mark", acts=True),
        Key("V", "mark all", "mark_all", acts=True),
        Key("l", "rescan", "look"),
    )
    DEFAULT_CSS = """
    ConflictsPage #conflict-keys { height: auto; max-height: 50%; }
    ConflictsPage #scan-problem { display: none; height: auto; max-height: 4; }
    ConflictsPage #siblings { height: 1fr; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._chosen = 0
        self._chosen_key = ""
        self._keys: dict[str, KeyConflict] = {}
        self._marked: frozenset[str] = frozenset()
        self._drafts: dict[str, str] = {}
        """Edited text whose write failed, by key. It is kept as long as the key has siblings."""
        self._edited: tuple[Action, str, str] | None = None
        """The action, key and text of the last edit."""
        self._shows: tuple[object, ...] = ()
        """The inputs of the current rows, kept to avoid rebuilding thousands of rows per paint."""
        self._failure = ""
        """Why the last scan failed, or "" if it returned a result."""

    def compose(self) -> ComposeResult:
        yield WrappedText(id="scan-problem")
        yield panel("keys with siblings", SortedTable(id="conflict-keys"))
        yield panel("siblings", TextPane(id="siblings"))

    # ------------------------------------------------------------ scanning and display

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Scan when a node's conflict count changes, and periodically otherwise."""
        counts = tuple(node.said.conflicts for node in view.nodes.values())
        interval_ms = RETRY_AFTER_MS if self.awaits_recovery else AGAIN_AFTER_MS
        if not self.is_due(counts, view.at_ms, interval_ms):
            return None
        return lambda reader: reader.conflicts()

    @property
    def awaits_recovery(self) -> bool:
        scan = self.host.view.siblings
        return bool(self._failure or (scan and scan.gaps))

    def take(self, answer: object) -> None:
        """Clear the failure of an earlier scan."""
        self._failure = ""
        self.revision += 1

    def on_lookup_failed(self, error: StoreError) -> None:
        """Show the failure on this page until a scan succeeds."""
        self._failure = error.message
        self.revision += 1

    def forget(self) -> None:
        """Discard drafts and errors, and make a new scan due."""
        self.look_again()
        self._drafts.clear()
        self._failure = ""

    def action_look(self) -> None:
        """Scan as soon as possible."""
        self.look_again()
        self.host.look_now()

    @property
    def conflict(self) -> KeyConflict | None:
        """The key under the cursor."""
        return self._keys.get(self.table.cursor_key)

    @property
    def selected_node(self) -> str:
        """The node that coordinated the selected sibling."""
        conflict = self.conflict
        return "" if conflict is None else conflict.versions[self._place(conflict)].dot[0]

    @property
    def trail(self) -> str:
        return "" if self.conflict is None else self.conflict.key

    def paint(self, scene: Scene) -> None:
        scan = scene.view.siblings
        self._paint_problem(scan)
        inputs = (scan, scene.filter, self._marked, self._failure)
        if inputs != self._shows:
            self._shows = inputs
            self._keys = {} if scan is None else {conflict.key: conflict for conflict in scan.keys}
            self._marked &= self._keys.keys()
            for resolved in self._drafts.keys() - self._keys.keys():
                del self._drafts[resolved]
            at_ms = 0 if scan is None else scan.at_ms
            rows = [
                _row(conflict, at_ms, is_marked=conflict.key in self._marked)
                for conflict in self._keys.values()
                if scene.matches(conflict.key)
            ]
            reachable = "reachable " if scan and scan.gaps else ""
            empty_message = scene.why_empty(f"no {reachable}keys have siblings")
            if scan is None:
                status = "no results yet" if self._failure else "scanning for keys with siblings..."
                empty_message = scene.why_empty(status, "no sibling data recorded up to this point")
            self.table.show(COLUMNS, rows, empty_message)
        self.query_one("#siblings", TextPane).show(*self._sibling_lines(scene, scan))

    def _paint_problem(self, seen: ConflictsSeen | None) -> None:
        """Show a banner above the list if it may be incomplete or out of date."""
        problem = Text()
        if self._failure:
            problem = Text(f"scan failed, retrying: {self._failure}", BAD)
        elif seen and seen.gaps:
            problem = Text(f"partial list: {seen.gaps}; keys may be missing or stale", WARN)
        banner = self.query_one("#scan-problem", WrappedText)
        banner.display = bool(problem)
        banner.show(problem)

    def _sibling_lines(self, scene: Scene, seen: ConflictsSeen | None) -> list[Text]:
        conflict = self.conflict
        if conflict is None or seen is None:
            return []
        width, height = self.query_one("#siblings").size
        lines = sibling_lines(
            conflict, self._place(conflict), max(20, width), max(3, height - 1), seen.at_ms
        )
        footer = Text(f"scanned {age_text(max(0, scene.now_ms - seen.at_ms))} ago", DIM)
        if seen.has_more:
            footer.append(f"; only the first {len(seen.keys)} keys are listed", WARN)
        return [*lines, footer]

    def menu(self, scene: Scene) -> Menu | None:
        """Return a menu with the ways to resolve the selected key."""
        conflict = self.conflict
        if conflict is None:
            return None
        node, count = conflict.versions[self._place(conflict)].dot
        resolve_items = [] if scene.read_only else _SETTLING
        summary = f"This key has {len(conflict.versions)} siblings; {node}:{count} is selected."
        return Menu(conflict.key, [summary], [*resolve_items, *key_choices(conflict.key)])

    def explanations(self, scene: Scene) -> Iterator[Explanation | None]:
        """Explain the selected key's vector clocks first."""
        if self.conflict is not None:
            yield explain_siblings(self.conflict)
        yield from super().explanations(scene)

    def _place(self, conflict: KeyConflict) -> int:
        """Return the index of the selected sibling, resetting it to 0 when the key changes."""
        if conflict.key != self._chosen_key:
            self._chosen_key, self._chosen = conflict.key, 0
        return min(self._chosen, len(conflict.versions) - 1)

    def action_choose(self, by: int) -> None:
        """Select the previous or next sibling."""
        conflict = self.conflict
        if conflict is not None:
            last = len(conflict.versions) - 1
            self._chosen = min(max(0, self._place(conflict) + by), last)

    # ------------------------------------------------------------ marking

    def action_mark(self) -> None:
        """Toggle the mark on the key under the cursor, and move to the next key."""
        if self.conflict is not None:
            self._marked ^= {self.conflict.key}
            self.table.action_move(1)

    def action_mark_all(self) -> None:
        """Mark all listed keys, or unmark them if they are all marked."""
        listed = frozenset(row.key for row in self.table.rows)
        self._marked = self._marked - listed if listed <= self._marked else self._marked | listed

    def step_back(self) -> bool:
        """Remove all marks."""
        had_marks = bool(self._marked)
        self._marked = frozenset()
        return had_marks

    def _settle(self, make: Callable[[KeyConflict], Action | None], why_not: str) -> None:
        """Resolve the marked keys, or the key under the cursor if none are marked.

        `build` returns each key's action, or None to skip the key with `skip_reason`.
        """
        conflicts = [conflict for key, conflict in self._keys.items() if key in self._marked]
        conflicts = conflicts or [
            conflict for conflict in [self._to_settle()] if conflict is not None
        ]
        actions = {
            conflict.key: action for conflict in conflicts if (action := make(conflict)) is not None
        }
        if skipped := len(conflicts) - len(actions):
            self.say(f"skipped {counted(skipped, 'key')}: {why_not}")
        if actions:
            self.look_again()
            self.host.do(settling.settle_each(actions))

    # ------------------------------------------------------------ resolution

    def _to_settle(self) -> KeyConflict | None:
        """Return the key under the cursor and schedule a rescan, or report that there is none."""
        conflict = self.conflict
        if conflict is None:
            self.say("no key selected")
            return None
        self.look_again()
        return conflict

    def action_take(self) -> None:
        """Keep the selected sibling, or the newest sibling of each marked key."""

        def take(conflict: KeyConflict) -> Action | None:
            if self._marked:
                return settling.take_newest(conflict)
            return settling.take(conflict, conflict.versions[self._place(conflict)].dot)

        self._settle(take, "cannot determine the newest sibling")

    def action_merge(self) -> None:
        """Merge the siblings line by line, for the marked keys or the key under the cursor."""
        self._settle(
            lambda conflict: settling.merge(conflict) if _is_text(conflict) else None,
            "binary values cannot be merged line by line",
        )

    def action_edit(self) -> None:
        """Open the editor on the siblings' merged lines, or on an unsaved draft."""
        conflict = self._to_settle()
        if conflict is None:
            return
        if not all(version.is_whole_text for version in conflict.versions):
            words = command_words("resolve", [conflict.key], ["--merge", "CMD"])
            hint = "run this command in a shell"
            self.say("a sibling is binary or too long to edit", hint, words)
            return

        def on_text(edited: str | None) -> None:
            if edited is None:
                self.say(f"edit canceled; {brief_text(conflict.key)} is unchanged")
            else:
                self._drafts.pop(conflict.key, None)
                action = settling.settle(conflict, edited)
                self._edited = (action, conflict.key, edited)
                self.host.do(action)

        text = self._drafts.get(conflict.key, settling.joined_text(conflict))
        self.app.push_screen(EditDialog(conflict.key, text), on_text)

    def on_refused(self, action: Action) -> None:
        """Save the text of a failed edit as a draft for the next attempt."""
        if self._edited is not None and self._edited[0] is action:
            _, key, text = self._edited
            self._drafts[key] = text


def _is_text(conflict: KeyConflict) -> bool:
    return all(version.enc == "utf-8" for version in conflict.versions)


def _row(conflict: KeyConflict, at_ms: int, *, is_marked: bool) -> Row:
    newest = newest_of(conflict)
    newest_ms = 0 if newest is None else newest.written_ms
    dots = "  ".join(
        f"{version.dot[0]}:{version.dot[1]}={brief(version)}" for version in conflict.versions
    )
    return Row(
        conflict.key,
        (
            Cell(ANSWERED if is_marked else "", OK),
            Cell(conflict.key, "bold"),
            Cell(str(len(conflict.versions)), WARN),
            Cell(age_text(max(0, at_ms - newest_ms)) if newest_ms else "-", DIM),
            Cell(dots),
        ),
    )
