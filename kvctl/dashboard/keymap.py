"""Key bindings, and the footer that lists them.

`GLOBAL_KEYS` apply on every page, and each page adds its own in `Page.KEYS`.
"""

from __future__ import annotations

from functools import lru_cache

from rich.text import Text
from textual.binding import Binding, BindingType

from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.screens import WIDE_WIDTH
from kvctl.dashboard.widgets.glyphs import DIM, SEPARATOR
from kvctl.dashboard.widgets.key_names import Key, key_hints, to_bindings

GLOBAL_KEYS = (
    # Help comes first because it lists the keys that do not fit in the footer.
    Key("?", "help", "help"),
    Key("enter", "menu", "open"),
    Key("K", "kill", "to_node('kill')", modifies_cluster=True),
    Key("X", "partition", "partition", modifies_cluster=True),
    Key("U", "undo", "undo", modifies_cluster=True),
    Key(":", "command", "command", priority=True),
    Key("/", "filter", "filter", priority=True),
    Key("q", "quit", "quit"),
    Key("esc", "back", "step_back"),
    Key("R", "restart/start", "to_node('restart')", modifies_cluster=True),
    Key("P", "pause/resume", "to_node('pause')", modifies_cluster=True),
    Key("H", "heal all", "act('heal')", modifies_cluster=True),
    Key("A", "add node", "add_node", modifies_cluster=True),
    Key("D", "remove node", "to_node('node rm')", modifies_cluster=True),
    Key("W", "wipe disk", "to_node('wipe')", modifies_cluster=True),
    Key("j/k", "down/up"),
    Key("space", "freeze", "freeze"),
    Key("o", "sort"),
    Key("s", "screenshot", "export_screen"),
)
"""The keys for all pages. Destructive keys are capitals, so that a typo cannot trigger them."""
TWO_LINES_HEIGHT = 22
"""The minimum screen height for a two-line footer."""
REPLAY_KEYS = (
    Key("left/right", "seek"),
    Key("< >", "speed", "speed({})"),
    Key("space", "pause"),
)
_REMAPPED = (
    ("x", "X", "partition the network"),
    ("u", "U", "undo the last change"),
    ("r", "R", "restart or start a node"),
    ("p", "P", "pause or resume a node"),
    ("a", "A", "add a node"),
    ("h", "Enter on the hints page", "pause or resume hint delivery"),
)
"""The version 0.2 keys that have been remapped, as (old key, new key, description).

Remove these and the `tell_of_k` action after the next release.
"""

BINDINGS: list[BindingType] = [
    *(Binding(key, f"show_page('{name}')", name, show=False) for key, name in PAGES.items()),
    *to_bindings((*GLOBAL_KEYS, *REPLAY_KEYS)),
    Binding("ctrl+c", "interrupt", "quit", show=False, priority=True),
    Binding("w", "walk", "locate a key", show=False, priority=True),
    Binding("c", "quorum", "change quorum settings", show=False, priority=True),
    Binding("n", "go_on", "continue the demo", show=False),
    Binding("ctrl+z", "suspend_process", "suspend", show=False),
    # These take priority over pages and tables, and are active only in a replay.
    Binding("left,comma", "seek(-1)", "back", show=False, priority=True),
    Binding("right,full_stop", "seek(1)", "forward", show=False, priority=True),
    *(Binding(remap[0], f"renamed{remap}", show=False) for remap in _REMAPPED),
    Binding("k", "tell_of_k", show=False, priority=True),
]


def active_keys(page: Page, *, can_act: bool, is_replay: bool = False) -> tuple[Key, ...]:
    """Return a page's active keys: help and menu first, then its own, then the global ones."""
    page_keys = {key.name for key in page.KEYS}
    first = [key for key in GLOBAL_KEYS[:2] if key.name not in page_keys]
    active: dict[str, Key] = {}
    for key in (*first, *(REPLAY_KEYS if is_replay else ()), *page.KEYS, *GLOBAL_KEYS):
        active.setdefault(key.name, key)
    return tuple(key for key in active.values() if can_act or not key.modifies_cluster)


@lru_cache(maxsize=8)
def footer_lines(
    pages: tuple[tuple[str, str], ...], current: str, keys: tuple[Key, ...], size: tuple[int, int]
) -> list[Text]:
    """Render the page list and as many clickable key hints as fit.

    A tall screen has one line for pages and one for keys, and keys that overflow continue after the
    pages. `pages` holds (key, name) pairs, and `current` is the name of the current page.
    """
    width, height = size
    is_tall = height >= TWO_LINES_HEIGHT
    line = Text()
    for key, name in pages:
        # A narrow screen shows only the current page's name.
        has_room = name == current or width >= WIDE_WIDTH or is_tall
        page = Text(f"{key} {name}" if has_room else key, "reverse" * (name == current))
        line.append_text(page.on(click=f"app.simulate_key('{key}')")).append(" ")
    lines = [line, Text()] if is_tall else [line]
    to_fill, separator = lines[::-1], SEPARATOR
    for binding in keys:
        hint = Text(" ") + key_hints(binding[:2], style=DIM)
        while to_fill and to_fill[0].cell_len + hint.cell_len + 1 > width:
            del to_fill[0]
        if not to_fill:
            break
        if to_fill[0] is line:
            line.append(separator, DIM)
            separator = ""
        to_fill[0].append_text(hint)
    return lines
