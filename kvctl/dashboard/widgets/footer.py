"""The footer, which lists the pages and the most useful keys.

    1:overview  2:nodes  3:conflicts  4:hints ...                              : cmd
    ? help  q quit  K kill  X partition  H heal  T traffic │ f deliver now  enter menu

The positions of the global keys depend only on the screen size, so they stay in place when the page
changes. The page's own keys follow the separator. Keys that do not fit are left to the help dialog.
"""

from collections.abc import Sequence
from functools import lru_cache

from rich.text import Text

from kvctl.dashboard.model.overview_layout import WIDE_WIDTH
from kvctl.dashboard.widgets.glyphs import DIM, SEPARATOR
from kvctl.dashboard.widgets.key_hints import Key, key_hints

TWO_LINES_HEIGHT = 22
"""The minimum screen height for a two-line footer."""
ESSENTIAL_KEYS = 2
"""The number of global keys that are listed at any size."""
PAGE_KEYS_SHARE = 0.52
"""The fraction of the key line that is reserved for the page's own keys."""
PAGE_KEYS_WIDTH_MIN = 25
"""The least that is reserved, if the global keys up to `_LAST_BASIC` need more room."""
_LAST_BASIC = "T"
_PARTITION = "X"
"""This key is listed only together with the next one, which heals the partition."""
_COMMAND = Key(":", "cmd")
"""The key that can do what all others do, with a label that fits beside the pages at 80 columns."""
_ARROWS = ("left/right", "up/down")
_DIVIDER = Text.assemble((f" {SEPARATOR} ", DIM))


@lru_cache(maxsize=8)
def footer_lines(
    pages: tuple[tuple[str, str], ...],
    current: str,
    global_keys: tuple[Key, ...],
    page_keys: tuple[Key, ...],
    size: tuple[int, int],
) -> list[Text]:
    """Render the clickable page list and key hints, on one line if the screen is short.

    `pages` holds (key, name) pairs, and `current` is the name of the current page.
    """
    width, height = size
    if height < TWO_LINES_HEIGHT:
        line = _hints(global_keys[:ESSENTIAL_KEYS]) + _DIVIDER + _page_list(pages, current, 0)
        return [_with_page_keys(line, page_keys, width)]
    basic = next((count for count, key in enumerate(global_keys, 1) if key.name == _LAST_BASIC), 0)
    count = max(
        ESSENTIAL_KEYS,
        len(_fitting(global_keys[:basic], width - PAGE_KEYS_WIDTH_MIN)),
        len(_fitting(global_keys, int(width * (1 - PAGE_KEYS_SHARE)))),
    )
    top = _page_list(pages, current, width)
    if overflow := _hints(_overflow_keys(global_keys[count:], width - top.cell_len - 2)):
        top += Text(" " * (width - top.cell_len - overflow.cell_len)) + overflow
    return [top, _with_page_keys(_hints(global_keys[:count]), page_keys, width)]


def _overflow_keys(keys: Sequence[Key], width: int) -> Sequence[Key]:
    """Return those of the remaining global keys that fit, starting with the command key."""
    keys = sorted(keys, key=lambda key: key.name != _COMMAND.name)
    has_command = any(key.name == _COMMAND.name for key in keys)
    return _fitting(keys, width) or _fitting([_COMMAND] * has_command, width)


def _page_list(pages: Sequence[tuple[str, str]], current: str, width: int) -> Text:
    """List the pages. If their names do not all fit in `width`, name only the current page."""
    names_width = len(" ".join(f"{key}:{name}" for key, name in pages))
    tabs = []
    for key, name in pages:
        tab = Text(key, "bold")
        if names_width <= width or name == current:
            tab = Text.assemble(tab, f":{name}", style="reverse" if name == current else "")
        tabs.append(tab.on(click=f"app.simulate_key('{key}')"))
    return Text("  " if width >= WIDE_WIDTH else " ").join(tabs)


def _with_page_keys(line: Text, keys: Sequence[Key], width: int) -> Text:
    room = width - line.cell_len - _DIVIDER.cell_len
    fitting = _fitting(keys, room)
    if len(fitting) == 1:  # Do not spend all of the room on keys that users try anyway.
        fitting = _fitting([key for key in keys if key.name not in _ARROWS], room) or fitting
    return line + _DIVIDER + _hints(fitting) if fitting else line


def _fitting(keys: Sequence[Key], width: int) -> Sequence[Key]:
    """Return the longest prefix of `keys` whose hints fit in `width`."""
    while keys and (_hints(keys).cell_len > width or keys[-1].name == _PARTITION):
        keys = keys[:-1]
    return keys


def _hints(keys: Sequence[Key]) -> Text:
    return key_hints(*((key.name, key.label) for key in keys), style=DIM)
