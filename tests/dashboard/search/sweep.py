"""The fixed sweep, which selects a key on each page that can show it and presses each bound key."""

from collections.abc import Collection, Iterator

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.dialogs.common import MenuDialog
from kvctl.dashboard.keymap import GLOBAL_KEYS
from kvctl.dashboard.screens import is_typing
from kvctl.extensions.lab.tui.app import LabApp
from kvctl_node.shell_quoting import shell_quote
from tests.dashboard.search.sample_keys import SampleKey
from tests.dashboard.search.session import Step

PAGES = ("key", "conflicts", "hints", "timeline", "overview", "vnodes", "lab", "browser")
"""The screens that show keys."""
START = "dead-nodes"
"""The initial state, in which the sample has hints."""
_ROW_KEYS = ("enter", "I", "question_mark")
"""The application's bindings whose effect depends on the selected row."""
_CLUSTER_KEYS = {key.name for key in GLOBAL_KEYS if key.modifies_cluster}
_ESCAPES_MAX = 6


def bound_keys(app: KvctlApp, *, is_local: bool) -> list[str]:
    """Return the keys that the current screen binds, or else those that the application binds."""
    bindings = app.screen.active_bindings
    keys = [key for key, binding in bindings.items() if (binding.node is not app) == is_local]
    if is_local and isinstance(app.screen, MenuDialog):
        keys += [choice.key for choice in app.screen._menu.choices]
    return sorted(set(keys) - {"ctrl+z"})  # That key would stop the test's process.


def sweep(
    app: KvctlApp, sample: SampleKey, pages: Collection[str] = PAGES, *, every_key: bool
) -> Iterator[Step]:
    """Yield the steps for one sample.

    Without `every_key`, leave out the keys that scroll, and those of the application's bindings
    that do not depend on the selected row.
    """
    for page in pages:
        if not _has_page(app, page):
            continue
        yield from _select(app, page, sample.key)
        for key in _keys_to_press(app, every_key=every_key):
            steps_before = len(app.lab.history) if isinstance(app, LabApp) else 0
            screen, row = app.screen, _position(app)
            yield ("press", key)
            if app.screen is not screen:
                yield ("press", "escape")
            while isinstance(app, LabApp) and len(app.lab.history) != steps_before:
                yield from _close_dialogs(app)
                yield ("prompt", "colon", "lab")
                yield ("press", "left" if len(app.lab.history) > steps_before else "right")
            if app.screen is not screen or _position(app) != row:
                yield from _select(app, page, sample.key)


def _has_page(app: KvctlApp, page: str) -> bool:
    if page == "browser":
        return not isinstance(app, LabApp) and app.monitor.replay is None
    return page in app.navigator.names


def _keys_to_press(app: KvctlApp, *, every_key: bool) -> list[str]:
    """Return the bound keys, except those that would take a real cluster's nodes down."""
    local, others = bound_keys(app, is_local=True), bound_keys(app, is_local=False)
    if not every_key:
        bindings = app.screen.active_bindings
        local = [key for key in local if bindings[key].node in (app.page, app.screen)]
        others = [key for key in others if key in _ROW_KEYS]
    elif _has_page(app, "browser"):
        others = [key for key in others if key not in _CLUSTER_KEYS]
    return [*local, *others]


def _position(app: KvctlApp) -> object:
    """Return what must stay the same for the next key to act on the sample."""
    monitor = app.monitor
    replay_ms = monitor.replay and monitor.replay.position_ms
    return app.page, app.navigator.text_filter, app.focused, monitor.frozen is None, replay_ms


def _close_dialogs(app: KvctlApp) -> Iterator[Step]:
    for _ in range(_ESCAPES_MAX):
        if len(app.screen_stack) > 1 or is_typing(app):
            yield ("press", "escape")


def _select(app: KvctlApp, page: str, key: str) -> Iterator[Step]:
    """Open a page with the cursor on `key`, or with `key` marked on the ring."""
    yield from _close_dialogs(app)
    if app.monitor.frozen is not None:
        yield ("press", "space")
    while app.monitor.replay is not None and not app.monitor.replay.ended:
        yield ("press", "full_stop")
    if page == "key":
        yield ("prompt", "colon", f"inspect -- {shell_quote(key)}")
    elif page == "browser":
        yield ("press", "b")
        yield ("prompt", "slash", key)
    else:
        if page in ("overview", "vnodes"):
            yield ("prompt", "w", key)
        yield ("prompt", "colon", page)
        if page == "hints" and app.focused is app.page.table:
            yield ("press", "tab")  # to the keys in the selected queue
