"""What a command is given, read as the signature of its function says.

    def get(
        run: Invocation,
        keys: Annotated[list[bytes], "KEY", "One key or several."],
        *,
        r: Annotated[int | None, "-r", "Read quorum.", Between(1)] = None,
        at: At,
    ) -> None:

Before the `*` stand arguments, behind it options. An option has the parameter's name, unless texts
that begin with a dash name it. The last text says what it is for, and one before that stands for
the value. A function gives the words that a shell completes. A Struct is a group of options.

The type says how words are read, so that a command has values at hand and no texts:

    bool               a flag
    int, float         a number, `Between` two others if that is said
    Literal, an Enum   one of these words; those that are `Unlisted` are not advertised
    str, Path, bytes   as it is; bytes are those that the shell passed, in any locale
    Seconds            200ms, 5s, 1h30m; Milliseconds need their unit
    Share              10%
    list[T]            each word by itself
    Names              names, with commas or without: n1,n2 n3
    dict[str, T]       n1=2,n2=1

What a shell variable leaves that is not set must not change what a command does: `kvctl isolate n1
--for "$time"` would cut n1 off for ever, and `kvctl backup "$dir"` write into this directory. So an
empty word is refused, except where an empty text means something.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Sequence
from enum import EnumType
from math import inf, nan
from pathlib import Path
from types import NoneType
from typing import Any, Literal, NamedTuple, NewType, get_args, get_origin

from kvctl.text.durations import parse_duration, parse_share
from kvctl.text.node_names import split_list
from kvctl_node.errors import InvalidRequestError

Seconds = NewType("Seconds", float)
Milliseconds = NewType("Milliseconds", int)
Share = NewType("Share", float)
Names = tuple[str, ...]
Given = dict[str, list[str]]
"""Name of a parameter → the words that were given for it."""
Known = Callable[[str | None], Iterable[str]]
"""The words that fit in the cluster of that name (None: the one that is meant without `-c`)."""

MAY_BE_EMPTY = frozenset(("value", "prefix", "words", "cluster"))
"""Parameters that may be: a value, the prefix of all keys, the arguments of another program. Who
opens the cluster "" is told what counts without a name."""
_STANDS_FOR = {
    int: "N",
    float: "X",
    Path: "FILE",
    Seconds: "DURATION",
    Milliseconds: "DURATION",
    Share: "P%",
}
_READERS: dict[Any, Callable[[str, str], Any]] = {
    bytes: lambda word, _: os.fsencode(word),
    Seconds: lambda word, named: parse_duration(word, option=named),
    Milliseconds: lambda word, named: max(
        1, round(parse_duration(word, option=named, bare=False) * 1000)
    ),
    Share: lambda word, named: parse_share(word, option=named),
}


class Between(NamedTuple):
    """The numbers that are taken. A whole one beyond 64 bits, which no node could be told, means
    the largest that fits: nothing is ever counted so far."""

    least: float = -inf
    most: float = inf


class Unlisted(NamedTuple):
    """Choices that are accepted, but omitted from help, errors and shell completion."""

    choices: Sequence[str]


class Parameter:
    """An option or an argument."""

    def __init__(self, name: str, hint: Any, default: Any, *, is_argument: bool = False) -> None:
        """`hint`: `Annotated`, as described above."""
        kind, *said = get_args(hint)
        texts = [one for one in said if isinstance(one, str)]
        flags = [one for one in texts if one.startswith("-")]
        *value, self.about = (one for one in texts if one not in flags)
        self.name = name
        self.default = default
        self.kind = get_args(kind)[0] if NoneType in get_args(kind) else kind
        self.flags = [] if is_argument else flags or [f"--{name.strip('_').replace('_', '-')}"]
        """How the option is called; none of an argument."""
        self.choices: Sequence[str] = ()
        if get_origin(self.kind) is Literal:
            self.choices = get_args(self.kind)
        elif isinstance(self.kind, EnumType):
            self.choices = tuple(self.kind)
        self.accepted_choices = self.choices
        """All valid choices, including the unlisted ones that `choices` omits."""
        unlisted = next((one.choices for one in said if isinstance(one, Unlisted)), ())
        self.choices = tuple(choice for choice in self.choices if choice not in unlisted)
        self.value = f"<{'|'.join(self.choices)}>" if self.choices else ""
        """What stands for the value in the help."""
        self.value = "".join(value) or self.value or _STANDS_FOR.get(self.kind, name.upper())
        self.known: Known | None = next((one for one in said if callable(one)), None)
        self._limits = next((one for one in said if isinstance(one, Between)), Between())

    def __str__(self) -> str:
        return max(self.flags, key=len, default=self.value.strip("[].,"))

    @property
    def takes_many(self) -> bool:
        return get_origin(self.kind) in (list, tuple)

    def read(self, words: Sequence[str]) -> Any:
        """What the command gets. Raises `InvalidRequestError`."""
        if self.kind is bool:
            return True
        if "" in words and self.name not in MAY_BE_EMPTY:
            raise InvalidRequestError(
                f"{self} must not be empty", hint="check for an unset shell variable"
            )
        if get_origin(self.kind) is tuple:
            return tuple(split_list(words))
        if get_origin(self.kind) is dict:
            kind = get_args(self.kind)[1]
            assigned = assignments(words, named=str(self), example=self.value)
            return {name: self._read(one, kind, f"{self} for {name}") for name, one in assigned}
        if get_origin(self.kind) is list:
            return [self._read(one, get_args(self.kind)[0], str(self)) for one in words]
        return self._read(words[-1], self.kind, str(self))

    def _read(self, word: str, kind: Any, named: str) -> Any:
        if kind in _READERS:
            return _READERS[kind](word, named)
        if kind in (int, float):
            return self._number(word, kind, named)
        if self.choices and word not in self.accepted_choices:
            *others, last = self.choices
            expected = f"{', '.join(others)} or {last}" if others else last
            raise InvalidRequestError(f"{named} must be {expected}, not {word!r}")
        return kind(word) if isinstance(kind, type) else word

    def _number(self, word: str, kind: Any, named: str) -> Any:
        least, most = self._limits
        try:
            number = kind(word)
        except ValueError:
            number = nan
        if least <= number <= most:
            return min(number, sys.maxsize) if kind is int and least > -inf else number
        expected = _describe_range(kind, self._limits)
        raise InvalidRequestError(f"{named} must be {expected}, not {word[:80]!r}")


def _describe_range(kind: type, limits: Between) -> str:
    """Describe the accepted numbers, for example "an integer from 1 to 256"."""
    noun, spec = ("an integer", ".0f") if kind is int else ("a number", "g")
    least, most = limits
    if least == -inf:
        return noun
    if most < inf:
        return f"{noun} from {least:{spec}} to {most:{spec}}"
    if kind is int and least in (0, 1):
        return "a positive integer" if least else "a non-negative integer"
    return f"{noun} of at least {least:{spec}}"


def assignments(words: Iterable[str], *, named: str, example: str) -> Iterable[tuple[str, str]]:
    """Name and value of each part of `n1=2,n2=1`. Raises `InvalidRequestError`."""
    assigned: dict[str, str] = {}
    for part in split_list(words):
        name, _, value = part.partition("=")
        if not name or not value:
            raise InvalidRequestError(f"{named} must have the form {example}, not {part!r}")
        if assigned.setdefault(name, value) != value:
            raise InvalidRequestError(f"{named} has two different values for {name}")
    return assigned.items()
