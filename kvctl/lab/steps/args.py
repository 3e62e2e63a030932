"""Words behind a command, read by its usage.

    put KEY VALUE [--via NODE] [-w N] [--blind]

The usage says to people and to this module what is taken. What stands in brackets is optional.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from kvctl_node.config.data_centers import LEVELS, Level
from kvctl_node.errors import InvalidRequestError

MANY = 99
DIGITS_MAX = 6


class StepError(InvalidRequestError):
    """This step cannot be taken; nothing has changed."""


class Words(NamedTuple):
    """What stands behind the first word of a step."""

    said: list[str]
    options: dict[str, str]
    """Name, without dashes → value; "" for one that takes none."""

    def number(self, option: str) -> int:
        """A number from 1, or that of a level, such as `each`; 0 if the option was not given."""
        text = self.options.get(option, "0")
        if text in LEVELS:
            return int(Level.parse(text))
        if not text.isdecimal() or len(text) > DIGITS_MAX:
            flag = f"-{option}" if len(option) == 1 else f"--{option}"
            raise StepError(f"{flag} must be an integer from 0 to 999999, not {text!r}")
        return int(text)


def read_words(usage: str, rest: Sequence[str]) -> Words:
    """What is said to a command with this usage. Raises `StepError`."""
    words, options = Words([], {}), _options_in(usage)
    waiting = iter(rest)
    for word in waiting:
        name = word.lstrip("-")
        if word == "--":
            words.said.extend(waiting)
        elif name == word or not name:
            words.said.append(word)
        elif name not in options:
            raise StepError(f"unknown option {word!r}", hint=f"usage: {usage}")
        else:
            value = next(waiting, None) if options[name] else ""
            if value is None:
                raise StepError(f"option {word} requires a value", hint=f"usage: {usage}")
            words.options[name] = value
    fewest, most = _count_in(usage)
    if len(words.said) < fewest:
        raise StepError("missing argument", hint=f"usage: {usage}")
    if len(words.said) > most:
        raise StepError(f"unexpected argument {words.said[most]!r}", hint=f"usage: {usage}")
    return words


def _options_in(usage: str) -> dict[str, bool]:
    """The options, without dashes, and whether each takes a value."""
    found = re.findall(r"\[--?([\w-]+)( [A-Z%]+)?\]", usage)
    return {name: bool(value) for name, value in found}


def _count_in(usage: str) -> tuple[int, int]:
    """The fewest and the most words that are taken beside options."""
    places = re.sub(r"\[-[^\]]*\]", "", usage).split()[1:]
    needed = [place for place in places if not place.startswith("[")]
    many = any(place.endswith(("...", "...]")) for place in places)
    return len(needed), MANY if many else len(places)
