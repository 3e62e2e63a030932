"""Key definitions, their Textual bindings, and clickable key hints."""

import re
from collections.abc import Iterable
from typing import Any, NamedTuple

from rich.style import Style
from rich.text import Text
from textual.binding import Binding, BindingType

_TEXTUAL_NAMES = {
    "?": "question_mark",
    ":": "colon",
    "/": "slash",
    "esc": "escape",
    ",": "comma",
    ".": "full_stop",
    "<": "less_than_sign",
    ">": "greater_than_sign",
}
"""The keys whose Textual name differs from the displayed name."""
_ADVICE = re.compile(
    # A key follows the word "press", or a comma in a list of keys.
    r"(?:\b[Pp]ress |(?<=, )(?=\S (?:to|for) ))(?P<key>[A-Za-z0-9?])"
    # Its purpose extends to the next punctuation mark.
    r"(?: again)? (?:to|for) [\w -]*\w"
    r"|`(?P<command>:[a-z][a-z0-9 _-]*)`"
)
"""Advice such as `press U to undo`, `, ? for help`, or a complete command in backticks."""
_PARTS = re.compile("^.$|[/ ]?[^/ ]+")


class Key(NamedTuple):
    """A key, or a pair of keys such as `left/right`, with its label and action."""

    name: str
    label: str
    """A word or two for the footer, or "" to leave the key out of the footer."""
    action: str = ""
    """The Textual action string, or "" if a widget handles the key itself.

    For a pair of keys, `{}` is replaced by -1 for the first key and 1 for the second.
    """
    modifies_cluster: bool = False
    """Whether the key changes the cluster. A read-only dashboard does not list such keys."""
    priority: bool = False
    """Whether the key is handled before the next key press is dispatched."""
    about: str = ""
    """A sentence for the help dialog that says what the key does."""


def cluster_key(name: str, label: str, action: str, about: str, *, priority: bool = False) -> Key:
    """Return a key that changes the cluster."""
    return Key(name, label, action, modifies_cluster=True, priority=priority, about=about)


def to_bindings(keys: Iterable[Key]) -> list[BindingType]:
    """Return Textual bindings for the keys that have an action."""
    return [
        Binding(name, key.action.format(by), key.label, show=False, priority=key.priority)
        for key in keys
        if key.action
        for by, (_, name) in zip((-1, 1), _split_key(key.name), strict=False)
    ]


def _split_key(key: str) -> list[tuple[str, str]]:
    """Return (displayed name, Textual name) for a key, or for each key of a pair like `< >`."""
    parts = _PARTS.findall(key)
    names = [part if len(part) == 1 else part.strip("/ ") for part in parts]
    return [(part, _TEXTUAL_NAMES.get(name, name)) for part, name in zip(parts, names, strict=True)]


def clickable(text: Text, advice: str, *, action: str = "app.follow") -> Text:
    """Make a click on `text` press a key, or run a command if `advice` is like `:start n2`."""
    return text.on(click=f"{action}({_TEXTUAL_NAMES.get(advice, advice)!r})")


def link_advice(sentence: str, style: str = "", *, action: str = "app.follow") -> Text:
    """Make the keys and commands that `sentence` recommends clickable.

    The sentence must not contain stored data, which could pose as advice.
    """
    text = Text(style=style)
    end = 0
    for match in _ADVICE.finditer(sentence):
        text.append(sentence[end : match.start()])
        text.append_text(clickable(Text(match[0]), match["key"] or match["command"], action=action))
        end = match.end()
    return text.append(sentence[end:])


def key_hints(*keys: tuple[str, str], action: str = "app.simulate_key", style: str = "") -> Text:
    """Render (key, label) pairs as one line of clickable hints.

    Clicking a key or its label runs `action` with the key's name. For a pair of keys, such as
    `left/right`, clicking the label acts as the second key. Labels are drawn in `style`.
    """
    line = Text()
    for key, label in keys:
        line.append("  " if line else "")
        click: dict[str, Any] = {}
        for part, name in _split_key(key):
            click = {"@click": f"{action}('{name}')"}
            line.append(part, Style(bold=True, meta=click))
        line.append(f" {label}", Style.parse(style) + Style(meta=click))
    return line
