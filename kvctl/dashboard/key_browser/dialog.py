"""The key browser's screen, which shows either a page of keys or the details of one key.

Requests run one at a time in a worker thread, in the order of the key presses.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import ClassVar, NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal, Vertical, VerticalScroll
from textual.widgets import Input

from kvctl.client import GetResult, PutResult
from kvctl.dashboard.actions.action import abbreviate
from kvctl.dashboard.actions.controller import RECOVERED
from kvctl.dashboard.defects import as_store_error
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.edits import UNCHANGED, Edit, Edits, Write
from kvctl.dashboard.exit_report import Draft
from kvctl.dashboard.export import send_to_clipboard
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.key_browser import typed_edits
from kvctl.dashboard.key_browser.details import describe_key, describe_new_expiry, format_time_left
from kvctl.dashboard.key_browser.editor import KeyEditor, editable_text, first_value
from kvctl.dashboard.key_browser.requests import (
    KeyDetails,
    KeyEntry,
    KeyListing,
    KeyPage,
    KeyStore,
    parse_ttl_field,
)
from kvctl.dashboard.key_browser.rows import (
    COLUMNS,
    TYPED_COLUMNS,
    describe_unsaved,
    key_row,
    summarize_version,
)
from kvctl.dashboard.model.outage_level import OUTAGE_ERRORS, Outage, outage_level
from kvctl.dashboard.model.partition_detection import explain_timeout
from kvctl.dashboard.screens import Dialog, is_typing
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.status_messages import READ_ONLY, writable_hint
from kvctl.dashboard.widgets.advice_text import AdviceText
from kvctl.dashboard.widgets.fixed_table import FixedTable, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.prompt import TextField
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.text.command_hints import NO_WILDCARDS
from kvctl.text.plural import pluralize
from kvctl_node.advice import Hint, command_arguments
from kvctl_node.errors import StoreError

_PREFIX_LABEL, _PUT_LABEL = "prefix: ", "key to write: "
_TOO_MANY_KEYS = "too many keys, so any page may omit some"
_GONE_QUESTION = "The key has expired or been deleted since this edit began. Saving recreates it."


class BrowserPosition(NamedTuple):
    """The place at which the user left the browser to inspect `key`."""

    prefix: str
    key: str
    is_open: bool
    """Whether the key's details were shown instead of the list."""


class KeyBrowser(Dialog[BrowserPosition]):
    """Lists keys by prefix, and shows, writes and deletes them.

    The dialog has a result only if the user wants to see a key's page.
    """

    yields_to = frozenset({"command"})

    DEFAULT_CSS = """
    KeyBrowser > Vertical { width: 100%; max-width: 100%; height: 1fr; max-height: 100%; }
    KeyBrowser > Vertical { margin-top: 1; background: $background; }
    KeyBrowser FixedTable, KeyBrowser #key-details { height: 1fr; overflow-x: hidden; }
    KeyBrowser #key-prompt { height: 1; background: $panel; }
    KeyBrowser #key-prompt WrappedText { width: auto; }
    KeyBrowser #key-prompt Input { width: 1fr; background: $panel; }
    KeyBrowser #key-status { min-height: 1; max-height: 3; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,q", "back", "back"),
        Binding("enter", "open", "open"),
        # These take priority over the table, and over the text that is typed right after them.
        Binding("slash", "ask_prefix", "prefix", priority=True),
        Binding("p", "ask_key", "put", priority=True),
        Binding("left,less_than_sign", "turn(-1)", "previous page", priority=True),
        Binding("right,greater_than_sign", "turn(1)", "next page", priority=True),
        Binding("e", "edit", "edit"),
        Binding("u", "resume", "unsaved edit"),
        Binding("D", "delete", "delete"),
        Binding("I", "inspect", "inspect"),
        Binding("r", "reload", "reload"),
    ]

    def __init__(
        self,
        store: KeyStore,
        monitor: FeedMonitor,
        edits: Edits,
        *,
        read_only: bool,
        shell: ShellCommands,
        position: BrowserPosition | None = None,
    ) -> None:
        super().__init__()
        self._store = store
        self._monitor = monitor
        self._edits = edits
        self._read_only = read_only
        self._shell = shell
        self._thread = ThreadPoolExecutor(1, "key-browser")
        self._task_lock = asyncio.Lock()
        self._is_ready = asyncio.Event()
        """Cleared while a key is being read for the editor or for a confirmation."""
        self._is_ready.set()
        self._position = position
        self._prefix = "" if position is None else position.prefix
        self._listing: KeyListing | None = None
        self._page: KeyPage | None = None
        self._details: KeyDetails | None = None
        """The open key, or None while the list is shown."""
        self._has_outage_error = False
        """Whether the status line shows an error that a recovery would make obsolete."""
        self._outage = Outage.NONE
        self._table = FixedTable(id="key-list")
        self._text = WrappedText(id="key-text")
        self._details_pane = VerticalScroll(self._text, id="key-details")
        self._title_line, self._hints = TextPane(id="key-title"), WrappedText(id="key-hints")
        self._status = AdviceText(id="key-status")
        self._unsaved_line, self._label = WrappedText(), WrappedText()
        self._field = TextField(compact=True)
        self._prompt = Horizontal(self._label, self._field, id="key-prompt")
        self._details_pane.display = self._prompt.display = False

    def compose(self) -> ComposeResult:
        with Vertical() as frame:
            frame.border_title = "keys"
            yield self._title_line
            yield self._table
            yield self._details_pane
            yield self._status
            yield self._unsaved_line
            yield self._prompt
            yield self._hints

    def on_mount(self) -> None:
        self._redraw()
        if self._position is None:
            self._start(self._rescan)
        else:
            self._start_dialog(partial(self._return_to, self._position))

    def on_unmount(self) -> None:
        self._thread.submit(self._store.close)
        self._thread.shutdown(wait=False)

    async def wait_until_ready(self) -> None:
        """Hold back typed text until the editor opens, because it would trigger key bindings."""
        await self._is_ready.wait()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disable all key bindings except Escape while the prompt is open."""
        return action == "back" or not is_typing(self.app)

    # ------------------------------------------------------------ drawing

    def _redraw(self) -> None:
        is_list = self._details is None
        self._table.display, self._details_pane.display = is_list, not is_list
        self.update_content()
        keys = [("I", "inspect")]
        if is_list:
            keys = [("enter", "open"), *keys, ("/", "prefix"), ("< >", "page")]
        if not self._read_only:
            keys += [("p", "put"), ("e", "edit"), ("D", "delete")]
        keys += [("esc", "back"), ("r", "reload")]
        self._hints.show(key_hints(*keys, style=DIM))
        if not self._prompt.display:
            self.set_focus(self._table if is_list else self._details_pane)

    @property
    def _cluster_now_ms(self) -> int:
        return self._monitor.now_ms + self._store.cluster_time.ahead_ms

    def update_content(self) -> None:
        """Show the list or the open key, with the current TTLs and the state of the replicas."""
        self._watch_for_recovery()
        self._title_line.show(self._title())
        unsaved = self._edits.resumable_keys
        self._unsaved_line.display = bool(unsaved)
        self._unsaved_line.show(describe_unsaved(unsaved))
        now_ms = self._cluster_now_ms
        entries = self._page.entries if self._page else ()
        has_types = any(entry.kind for entry in entries)
        rows = [key_row(entry, now_ms, has_types=has_types) for entry in entries]
        self._table.show(
            TYPED_COLUMNS if has_types else COLUMNS, rows, "no keys found" if self._page else ""
        )
        if self._details is not None:
            conditions = self._monitor.view.assessment.conditions
            self._text.show(*describe_key(self._details, conditions, now_ms, self._shell))

    def _title(self) -> Text:
        if self._details is not None:
            return Text(self._details.key, "bold")
        title = Text.assemble(
            (f"prefix '{abbreviate(self._prefix)}'" if self._prefix else "all keys", "bold")
        )
        if (page := self._page) is not None and (listing := self._listing) is not None:
            title.append(f"  page {page.number + 1} of {page.page_count}, ", DIM)
            keys = pluralize(len(listing), "key")
            if listing.is_truncated:
                title.append(f"only {keys} listed", WARN)
            else:
                title.append(keys, DIM)
        return title

    def _report(self, message: str = "", style: str = "", hint: Hint = "") -> None:
        self._has_outage_error = False
        hint = self._shell.advice(hint)
        self._status.show(Text.assemble((message, style), (f"  {hint}" if hint else "", DIM)))

    # ------------------------------------------------------------ requests

    def _start(self, task: Callable[[], Awaitable[None]]) -> None:
        """Run `task` after the earlier ones, and show its result or error."""

        async def run() -> None:
            async with self._task_lock:
                self._report("loading...", DIM)
                view_at_start = self._monitor.view
                try:
                    await task()
                except Exception as exception:  # noqa: BLE001 - reported to the user
                    error = as_store_error(exception)
                    explain_timeout(error, view_at_start, self._monitor.view)
                    self._report(error.message, BAD, error.advice)
                    self._has_outage_error = isinstance(error, OUTAGE_ERRORS)
                self._redraw()

        self.run_worker(run())

    def _start_dialog(self, task: Callable[[], Awaitable[None]]) -> None:
        """Like `_start`, for a task that opens a dialog, which must receive the next keys."""

        async def run() -> None:
            try:
                await task()
            finally:
                self._is_ready.set()

        self._is_ready.clear()
        self._start(run)

    async def _show[Result](self, dialog: Dialog[Result]) -> Result:
        self._report()
        self._is_ready.set()
        return await self.app.push_screen_wait(dialog)

    async def _call[Result](self, function: Callable[..., Result], *args: object) -> Result:
        return await asyncio.wrap_future(self._thread.submit(function, *args))

    async def _rescan(self) -> None:
        self._details = self._page = self._listing = None
        self._listing = await self._call(self._store.list_keys, self._prefix)
        await self._turn(0)

    def _watch_for_recovery(self) -> None:
        """Replace whatever reports an outage, once the cluster has its quorums again."""
        before, self._outage = self._outage, outage_level(self._monitor.view)
        if self._outage < before and (self._has_outage_error or self._is_incomplete):
            self._start(partial(self._recover, has_failed=self._has_outage_error))

    @property
    def _is_incomplete(self) -> bool:
        """Whether the list or the open key could not be read in full."""
        if self._details is not None and not isinstance(self._details.result, GetResult):
            return True
        return self._page is None or self._page.warning is not None

    async def _recover(self, *, has_failed: bool) -> None:
        has_failed &= self._page is not None  # Otherwise the scan has failed, and is repeated now.
        self._report()
        if self._is_incomplete:
            key = self._table.cursor_key if self._details is None else self._details.key
            await self._return_to(BrowserPosition(self._prefix, key, self._details is not None))
        if has_failed:
            self._report(RECOVERED, WARN)

    async def _turn(self, by: int) -> None:
        if self._listing is None or self._details is not None:
            self._report()
            return
        before = self._page
        self._page = self._listing.page(before.number + by if before else 0)
        self._report(self._page.warning or "", WARN)
        if self._listing.is_truncated:
            message = "; ".join(filter(None, (_TOO_MANY_KEYS, self._page.warning)))
            self._report(message, WARN, "press / for a longer prefix")
        if "*" in self._prefix and not self._page.entries:
            literal = abbreviate(self._prefix.partition("*")[0])
            hint = f"press / and enter '{literal}'" if literal else "press / and clear the prefix"
            self._report("; ".join(filter(None, (NO_WILDCARDS, self._page.warning))), WARN, hint)
        if self._page.entries and (before is None or before.number != self._page.number):
            self._redraw()
            self._table.move_to(self._page.entries[0].key)

    async def _return_to(self, position: BrowserPosition) -> None:
        await self._rescan()
        assert self._listing is not None
        self._page = self._listing.page_of(position.key)
        self._redraw()
        self._table.move_to(position.key)
        if position.is_open:
            await self._open(position.key)

    async def _open(self, key: str) -> None:
        self._details = await self._call(self._store.details, key)
        if isinstance(self._details.result, GetResult):
            self._update_row(self._details.result)
        self._details_pane.scroll_home(animate=False)
        self._report()

    def _update_row(self, result: GetResult) -> None:
        if self._listing is not None and result.text.startswith(self._listing.prefix):
            self._listing.update(KeyEntry.from_result(result))
            self._page = self._listing.page_of(result.text)

    async def _current_versions(self, key: str) -> GetResult:
        """Return the versions of `key`.

        If the key is open in the details view, return the versions on display. Otherwise read the
        key from the cluster.
        """
        details = self._details
        if details is not None and details.key == key and isinstance(details.result, GetResult):
            return details.result
        return await self._call(self._store.read, key)

    async def _edit(self, key: str) -> None:
        """Edit a key. It is read first, so that a write during the edit counts as concurrent."""
        initial = self._edits.unsaved.get(key)
        try:
            seen = await self._current_versions(key)
        except StoreError:
            if initial is None:
                raise
            # A draft needs no quorum until it is saved, and that read reports its own error.
            if edit := await self._run_editor(initial, "unknown"):
                await self._save(edit, await self._current_versions(key))
            return
        if initial is None:
            base = seen if seen.type in typed_edits.HELP else None
            original = first_value(seen) if seen.found else None
            initial = Edit(Draft(key, editable_text(seen), "", original), base)
        expires_ms = seen.expires_ms
        left = None if expires_ms is None else format_time_left(expires_ms, self._cluster_now_ms)
        if edit := await self._run_editor(initial, left):
            await self._save(edit, seen)

    async def _save(self, edit: Edit, seen: GetResult) -> None:
        key, question = edit.draft.key, self._question_before_saving(edit, seen)
        if question and not await self._confirm((), question, seen):
            return
        if seen.found and edit.data_type != seen.type:
            base = seen if seen.type in typed_edits.HELP else None
            edit = self._edits.unsaved[key] = edit._replace(base=base)
        ttl_s = parse_ttl_field(edit.draft.ttl)
        expiry = describe_new_expiry(seen, ttl_s, self._cluster_now_ms)
        await self._write(
            Write(key, edit, f"wrote {abbreviate(key)}{expiry}"),
            partial(self._store.write, edit.base or seen, edit.draft.text.encode(), ttl_s),
        )

    def _question_before_saving(self, edit: Edit, seen: GetResult) -> str:
        """Return a question if saving would replace a value that the user may not have seen."""
        if len(seen.siblings) > 1:
            return f"The new value replaces all {len(seen.siblings)} siblings:"
        is_shown = self._details is not None and self._details.result is seen
        if not seen.found:
            existed = edit.draft.original is not None or edit.base is not None
            return _GONE_QUESTION if existed and not is_shown else ""
        is_known = first_value(seen) in (edit.draft.original, edit.draft.text.encode())
        if edit.data_type == seen.type and (is_shown or is_known or edit.base is not None):
            return ""
        return "The key has changed since this edit began. The new value replaces:"

    async def _run_editor(self, initial: Edit, time_left: str | None) -> Edit | None:
        """Return the edit that the user wants to save, or None if it was discarded."""
        is_resumed = initial.draft.key in self._edits.unsaved
        editor = KeyEditor(
            initial.draft, time_left=time_left, data_type=initial.data_type, is_resumed=is_resumed
        )
        closed = asyncio.Future[Edit | None]()
        self._report()
        self._edits.open_editor(editor, initial, closed.set_result)
        self._is_ready.set()
        return await asyncio.shield(closed)

    async def _delete(self, key: str) -> None:
        seen = await self._current_versions(key)
        if not seen.found:
            self._update_row(seen)
            self._report(f"key '{abbreviate(key)}' was not found", DIM)
        elif await self._confirm(
            command_arguments("del", [key]), "This permanently deletes:", seen
        ):
            write = Write(key, None, f"deleted {abbreviate(key)}")
            await self._write(write, partial(self._store.write, seen, None))

    async def _confirm(self, command: tuple[str, ...], question: str, seen: GetResult) -> bool:
        lines = [question, *(f"  {summarize_version(version)}" for version in seen.siblings)]
        return await self._show(ConfirmDialog(command, lines, shell=self._shell))

    async def _write(self, write: Write, send: Callable[[], PutResult | None]) -> None:
        written = await self._edits.follow(
            write, self._thread.submit(send), lambda: self in self.app.screen_stack
        )
        if written is None:
            self._report(UNCHANGED, DIM)
            return
        message = write.confirmation
        try:
            if self._details is None:
                self._update_row(await self._call(self._store.read, write.key))
            else:
                await self._open(write.key)
        except StoreError as error:
            self._report(f"{message}, but reading the key back failed: {error.message}", WARN)
            return
        self._redraw()
        self._table.move_to(write.key)
        if written.siblings > 1:
            self._report(f"{message}; a concurrent write was kept as a sibling", WARN)
        else:
            self._report(message, OK)

    async def _copy(self, rows: Sequence[Row]) -> None:
        """Copy `rows`, after reading the values of which the list has only the beginning."""
        entries = self._page.entries if self._page else ()
        cut = {entry.key for entry in entries if entry.is_preview_cut}
        lines = []
        for row in rows:
            whole = row
            if row.key in cut:
                result = await self._call(self._store.read, row.key)
                entry = KeyEntry.from_result(result, preview_bytes=None)
                has_types = len(row.cells) == len(TYPED_COLUMNS)
                whole = key_row(entry, self._cluster_now_ms, has_types=has_types)
            lines.append(whole.to_line())
        self._report(send_to_clipboard(self.app, lines))

    # ------------------------------------------------------------ keys

    def copy_marked_rows(self) -> bool:
        self._start(partial(self._copy, list(self._table.marked_rows.values())))
        self._table.mark_rows(())
        return True

    async def _on_selection(self, task: Callable[[str], Awaitable[None]]) -> None:
        key = self._table.cursor_key if self._details is None else self._details.key
        if key:
            await task(key)
        else:
            self._report("no key is selected", DIM)

    def _reject_if_read_only(self) -> bool:
        if self._read_only:
            self._report(READ_ONLY, DIM, writable_hint(self.app))
        return self._read_only

    def action_turn(self, by: int) -> None:
        self._start(partial(self._turn, by))

    def action_open(self) -> None:
        self._start(partial(self._on_selection, self._open))

    def action_inspect(self) -> None:
        self._start_dialog(partial(self._on_selection, self._inspect))

    async def _inspect(self, key: str) -> None:
        """Close the browser, which would cover the key's page."""
        self.dismiss(BrowserPosition(self._prefix, key, self._details is not None))

    def action_reload(self) -> None:
        if self._details is None:
            self._start(self._rescan)
        else:
            self.action_open()

    def action_edit(self) -> None:
        if not self._reject_if_read_only():
            self._start_dialog(partial(self._on_selection, self._edit))

    def action_resume(self) -> None:
        if keys := self._edits.resumable_keys:
            self._start_dialog(partial(self._edit, keys[0]))
        else:
            self._report("there is no unsaved edit", DIM)

    def action_delete(self) -> None:
        if not self._reject_if_read_only():
            self._start_dialog(partial(self._on_selection, self._delete))

    def action_back(self) -> None:
        """Close the prompt, the open key or the browser, whichever is on top."""
        if self._prompt.display:
            self._prompt.display = False
        elif self._details is not None:
            self._details = None
        else:
            self.dismiss()
            return
        self._redraw()

    def action_ask_prefix(self) -> None:
        self._ask(_PREFIX_LABEL)

    def action_ask_key(self) -> None:
        if not self._reject_if_read_only():
            self._ask(_PUT_LABEL)

    def _ask(self, label: str) -> None:
        self._label.show(label)
        self._field.select_on_focus = label == _PREFIX_LABEL  # A new key extends the prefix.
        self._field.value = self._prefix
        self._field.cursor_position = len(self._prefix)
        self._prompt.display = True
        self.set_focus(self._field)

    def on_input_submitted(self, event: Input.Submitted) -> None:
        self.action_back()
        if self._label.plain == _PREFIX_LABEL:
            self._prefix = event.value
            self._start(self._rescan)
        elif event.value:
            self._start_dialog(partial(self._edit, event.value))
