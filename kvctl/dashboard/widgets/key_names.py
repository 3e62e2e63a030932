"""Keys: their names, which can be clicked, and the actions they run."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, NamedTuple

from rich.style import Style
from rich.text import Text
from textual.binding import Binding, BindingType

_NAMES = {
    "?": "question_mark",
    ":": "colon",
    "/": "slash",
    "esc": "escape",
    "<": "less_than_sign",
    ">": "greater_than_sign",
}
"""Keys that have another name in Textual."""
_PARTS = re.compile("^.$|[/ ]?[^/ ]+")


class Key(NamedTuple):
    """A key, or two such as `left/right`, and what it does."""

    name: str
    what: str
    action: str = ""
    """Textual's name of the action; `{}` is -1 for the first of two keys and 1 for the second.
    "": a widget handles the key itself."""
    acts: bool = False
    """Whether it changes the cluster: a read-only dashboard does not name it."""
    priority: bool = False
    """Whether it is handled before the next key is looked at."""


def bindings_of(keys: Iterable[Key]) -> list[BindingType]:
    """The keys with an action, for Textual."""
    return [
        Binding(name, key.action.format(by), key.what, show=False, priority=key.priority)
        for key in keys
        if key.action
        for by, (_, name) in zip((-1, 1), _parts_of(key.name), strict=False)
    ]


def _parts_of(key: str) -> list[tuple[str, str]]:
    """(name shown, Textual's name) of a key, or of each key in `left/right` or `< >`."""
    parts = _PARTS.findall(key)
    names = [part if len(part) == 1 else part.strip("/ ") for part in parts]
    return [(part, _NAMES.get(name, name)) for part, name in zip(parts, names, strict=True)]


def linked(*keys: tuple[str, str], action: str = "app.simulate_key", style: str = "") -> Text:
    """Keys and what they do, in one line.

    A click on a key runs `action` with its name, and so does one on `what`, which is drawn in
    `style`; of several keys, it means the last one.
    """
    line = Text()
    for key, what in keys:
        line.append("  " if line else "")
        click: dict[str, Any] = {}
        for part, name in _parts_of(key):
            click = {"@click": f"{action}('{name}')"}
            line.append(part, Style(bold=True, meta=click))
        line.append(f" {what}", Style.parse(style) + Style(meta=click))
    return line
