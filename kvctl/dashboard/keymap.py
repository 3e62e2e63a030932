"""Key bindings, and the choice of keys for the footer.

`GLOBAL_KEYS` apply on every page, and each page adds its own in `Page.KEYS`.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from textual.binding import Binding, BindingType

from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.widgets.key_hints import Key, cluster_key, to_bindings
from kvctl.engine.base import Need
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.engine.roles import Logs, NetworkFaults

if TYPE_CHECKING:
    from kvctl.dashboard.feed_consumer import FeedMonitor
    from kvctl.engine.base import Engine

GLOBAL_KEYS = (
    Key("?", "help", "help", about="Show help and key bindings for the current page."),
    Key("q", "quit", "quit", about="Quit the dashboard. The cluster keeps running."),
    Key("enter", "menu", "open", about="Open a menu of actions for the selected row."),
    Key(":", "command", "command", priority=True, about="Enter a command, such as `kill n2`."),
    Key("/", "filter", "filter", priority=True, about="Filter the rows by the text that you type."),
    Key("esc", "back", "step_back", about="Clear the filter, or return to the previous page."),
    Key("b", "keys", "browse", priority=True, about="Browse, inspect and edit the stored keys."),
    Key(
        "I",
        "inspect",
        "inspect_selected",
        priority=True,
        about="Show a key's place on the ring, its copies and its history.",
    ),
    Key("d", "details", "show_selected_node('nodes')", about="Show the selected node's details."),
    Key("l", "log", "show_selected_node('logs')", about="Show the selected node's log."),
    Key("j/k", "down/up", about="Move the cursor down or up, like the arrow keys."),
    Key("space", "freeze", "freeze", about="Freeze the display, so that you can rewind it."),
    Key("o", "sort", about="Sort the table by the next column."),
    Key("s", "screenshot", "export_screen", about="Save the screen as an SVG file."),
    Key("i", "theme", "toggle_theme", about="Switch between the dark and the light theme."),
    cluster_key("K", "kill", "to_node('kill')", "Crash the selected node with SIGKILL."),
    cluster_key(
        "R",
        "restart",
        "to_node('restart')",
        "Restart the selected node, or start it if it is down.",
    ),
    cluster_key("P", "pause", "to_node('pause')", "Pause or resume the selected node."),
    cluster_key("S", "stop", "to_node('stop')", "Stop the selected node gracefully."),
    cluster_key("X", "partition", "partition", "Preview and apply a network partition."),
    cluster_key(
        "L", "link", "link", "Add latency or message loss to network links.", priority=True
    ),
    cluster_key("T", "traffic", "traffic", "Start or stop a light background workload."),
    cluster_key("H", "heal", "act('heal')", "Remove all injected faults."),
    cluster_key(
        "F", "repair", "to_node('repair')", "Run anti-entropy repair on the selected node."
    ),
    cluster_key("C", "conflict", "create_conflict", "Create a conflict on a new example key."),
    cluster_key("A", "add node", "add_node", "Add a node and stream its share of the data to it."),
    cluster_key("D", "remove node", "to_node('node rm')", "Decommission the selected node."),
    cluster_key("W", "wipe disk", "to_node('wipe')", "Erase the selected node's data."),
    cluster_key(
        "Z", "slow motion", "slow_motion", "Turn slow motion on or off: a recovery takes up to 15s."
    ),
    cluster_key("U", "undo", "undo", "Undo the last change, such as a kill or a partition."),
)
"""The keys for all pages. Destructive keys are capitals, so that a typo cannot trigger them."""
FOOTER_KEYS = ("?", "q", "K", "X", "H", "T", ":", "b", "U", "L", "/")
"""The global keys in the footer, most important first. Each must mean the same on all pages."""
REPLAY_KEYS = (
    Key("left/right", "seek", about="Seek backward or forward in a replay."),
    Key("< >", "speed", "speed({})", about="Slow down or speed up a replay."),
    Key("space", "pause", about="Pause or resume a replay."),
)
REWIND_KEYS = (
    Key("left/right", "step", "step_history({})", about="Step half a second back or forward."),
    Key(", .", "step", "step_history({})", about="Step half a second back or forward."),
    Key(
        "< >",
        "rewind",
        "skip_to_change({})",
        about="Skip to the previous or next change of a node's state.",
    ),
    Key("space", "live", about="Return to the present."),
)
"""The keys of a frozen display. They have no priority, so a pane keeps the keys that it binds."""
_NEEDS: dict[str, Need] = {
    "show_selected_node('logs')": Logs,
    "partition": NetworkFaults,
    "link": Capability.LINK_DELAY,
    "create_conflict": Capability.SIBLINGS,
    "slow_motion": BuiltinOnly("slow motion"),
}
"""The capability behind each key's action that some engine may lack."""
_NEEDS_ENGINE = ("browse", "link", "traffic", "slow_motion", "add_samples")
"""The actions that the lab and a replay lack."""
_SAVES_FILES = ("export_screen", "export")
"""The actions that a dashboard in a browser lacks."""
_LIKELY_GUESSES = (
    ("x", "X (uppercase)", "partition the network"),
    ("u", "U (uppercase)", "undo the last change"),
    ("r", "R (uppercase)", "restart or start a node"),
    ("p", "P (uppercase)", "pause or resume a node"),
    ("a", "A (uppercase)", "add a node"),
    ("t", "T (uppercase)", "start or stop the background traffic"),
    ("z", "Z (uppercase)", "turn slow motion on or off"),
    ("h", "the Enter key on the hints page", "pause or resume hint delivery"),
)
"""Unbound keys that users are likely to try, as (key, the right key, its purpose)."""

BINDINGS: list[BindingType] = [
    *(Binding(key, f"show_page('{name}')", name, show=False) for key, name in PAGES.items()),
    *to_bindings((*GLOBAL_KEYS, *REPLAY_KEYS, *REWIND_KEYS)),
    Binding("ctrl+c", "interrupt", "quit", show=False, priority=True),
    Binding("w", "walk", "locate a key", show=False, priority=True),
    Binding("c", "quorum", "change quorum settings", show=False, priority=True),
    Binding("n", "go_on", "continue the demo", show=False),
    # A presentation clicker sends these keys. In a demo, they take priority over tables.
    Binding("pagedown", "turn_narration(1)", "continue the demo", show=False, priority=True),
    Binding("pageup", "turn_narration(-1)", "reread the demo", show=False, priority=True),
    Binding("ctrl+z", "suspend_process", "suspend", show=False),
    # These take priority over pages and tables, and are active only in a replay.
    Binding("left,comma", "seek(-1)", "back", show=False, priority=True),
    Binding("right,full_stop", "seek(1)", "forward", show=False, priority=True),
    *(Binding(guess[0], f"suggest_key{guess[1:]}", show=False) for guess in _LIKELY_GUESSES),
    Binding("k", "tell_of_k", show=False, priority=True),
]


def is_supported(key: Key, engine: "Engine | None") -> bool:
    """Return False if `engine` lacks the key's feature. The lab and a replay have no engine."""
    if engine is None:
        return key.action not in _NEEDS_ENGINE
    return key.action not in _NEEDS or engine.supports(_NEEDS[key.action])


def is_permitted(key: Key, *, can_act: bool, is_web: bool) -> bool:
    """Return False for a key that a read-only dashboard, or one in a browser, can only refuse."""
    return (can_act or not key.modifies_cluster) and not (is_web and key.action in _SAVES_FILES)


def global_footer_keys(*, can_act: bool, names: Sequence[str] = FOOTER_KEYS) -> tuple[Key, ...]:
    """Return the keys that the footer lists on every page."""
    by_name = {key.name: key for key in GLOBAL_KEYS}
    return tuple(by_name[name] for name in names if can_act or not by_name[name].modifies_cluster)


def playback_keys(monitor: "FeedMonitor", page: Page) -> tuple[Key, ...]:
    """Return the keys that move through a replay or a frozen display's history, if any."""
    if monitor.replay is not None:
        return REPLAY_KEYS
    if monitor.frozen_history is None:
        return ()
    arrows, punctuation, *others = REWIND_KEYS
    has_arrows = any(key.name == arrows.name for key in page.KEYS)
    return (punctuation if has_arrows else arrows, *others)


def active_keys(
    page: Page, playback: Sequence[Key] = (), *, can_act: bool, is_web: bool = False
) -> tuple[Key, ...]:
    """Return the footer keys specific to `page`: the `playback` keys, its own keys and the menu.

    In a list of nodes, the menu has every action, so it comes before the page's own keys.
    """
    menu = [key for key in GLOBAL_KEYS if key.name == "enter"]
    keys = (*menu, *page.offered_keys) if page.LISTS_NODES else (*page.offered_keys, *menu)
    active: dict[str, Key] = {}
    for key in (*playback, *keys):
        is_listed = key.label and key.name not in FOOTER_KEYS
        if is_listed and is_permitted(key, can_act=can_act, is_web=is_web):
            active.setdefault(key.name, key)
    return tuple(active.values())
