"""Parsing of command-line values, driven by the signature of the command function.

    def get(
        run: Invocation,
        keys: Annotated[list[bytes], "KEY", "One key or several."],
        *,
        r: Annotated[int | None, "-r", "Read quorum.", Between(1)] = None,
        at: DcOptions,
    ) -> None:

Parameters before the `*` are positional arguments, and those after it are options. In the
`Annotated` metadata, strings that start with a dash are the option's flags, which default to the
parameter name. The last remaining string is the help text, and an optional string before it is the
metavar. A function supplies shell completions. A role or `Capability` is required of the engine if
the parameter is given. A Struct parameter is a group of options.

The type determines how the text is converted, so commands receive typed values:

    bool               a flag
    int, float         a number, optionally limited by `Between`
    Literal, an Enum   one of the choices; `Unlisted` choices are not advertised
    str, Path, bytes   unchanged; bytes are exactly what the shell passed, in any locale
    Seconds            200ms, 5s, 1h30m; Milliseconds requires a unit
    Offset             like Milliseconds, but may be negative
    Ttl                like Seconds, but may exceed one year
    Percentage         10%
    Quorum             a number of replicas, or one, quorum or all
    list[T]            one element per argument
    Names              names separated by commas or spaces: n1,n2 n3
    dict[str, T]       n1=2,n2=1

An unset shell variable must not change what a command does. Otherwise
`kvctl isolate n1 --for "$time"` would isolate n1 indefinitely, and `kvctl backup "$dir"` would
write to the current directory. Empty arguments are therefore rejected, except for the parameters in
`MAY_BE_EMPTY`.
"""

import os
import sys
from abc import ABCMeta
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from enum import EnumType
from inspect import Signature
from math import inf, nan
from pathlib import Path
from types import NoneType
from typing import Any, Literal, NamedTuple, NewType, cast, get_args, get_origin

from kvctl.engine.base import Need
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.text.durations import (
    parse_duration,
    parse_milliseconds,
    parse_offset,
    parse_percentage,
    parse_ttl,
)
from kvctl.text.node_names import split_list
from kvctl_node.config.data_centers import QUORUM_NAMES, Quorum
from kvctl_node.errors import InvalidRequestError

Seconds = NewType("Seconds", float)
Ttl = NewType("Ttl", float)
Milliseconds = NewType("Milliseconds", int)
Offset = NewType("Offset", int)
Percentage = NewType("Percentage", float)
Names = tuple[str, ...]
RawValues = dict[str, list[str]]
"""The unparsed command-line values of each parameter, by parameter name."""
AFTER_OPTIONS = "--"
"""The entry of `RawValues` that has the arguments after `--`, which are never options."""
Completer = Callable[[str | None], Iterable[str]]
"""A function that returns completions for a cluster name (None for the default cluster)."""

MAY_BE_EMPTY = frozenset(
    ("value", "if_value", "default", "elements", "prefix", "linearizable", "words", "cluster")
)
"""Parameters that accept an empty string: a value, a prefix that matches all keys, and another
program's arguments. An empty cluster name gets a more specific error when the cluster is opened.
"""
UNREPEATABLE_NUMBERS = frozenset({"--by", "--if-revision", "--partition", "--port"})
"""The numeric options that are data rather than settings, so that a repetition cannot override."""
_DEFAULT_METAVARS = {
    int: "N",
    float: "X",
    Path: "FILE",
    Seconds: "DURATION",
    Ttl: "DURATION",
    Milliseconds: "DURATION",
    Offset: "DURATION",
    Percentage: "P%",
}


def _parse_quorum(word: str, label: str) -> int | str:
    if word.lower() in QUORUM_NAMES:  # Cassandra's users write them in capitals.
        return word.lower()
    with suppress(ValueError):
        if int(word) > 0:
            return min(int(word), sys.maxsize)
    raise InvalidRequestError(
        f"{label} must be a positive integer, not {word[:80]!r}",
        hint="specify a number of replicas, or use one, quorum or all",
    )


_PARSERS: dict[Any, Callable[[str, str], Any]] = {
    Quorum: _parse_quorum,
    bytes: lambda word, _: os.fsencode(word),
    Seconds: lambda word, label: parse_duration(word, option=label),
    Ttl: lambda word, label: parse_ttl(word, option=label),
    Milliseconds: lambda word, label: parse_milliseconds(word, option=label),
    Offset: lambda word, label: parse_offset(word, option=label),
    Percentage: lambda word, label: parse_percentage(word, option=label),
}


class Between(NamedTuple):
    """The inclusive range of a numeric parameter.

    An integer that exceeds 64 bits cannot be sent to a node, so it is clamped to the largest one
    that fits. No real count reaches that value.
    """

    minimum: float = -inf
    maximum: float = inf


class Unlisted(NamedTuple):
    """Choices that are accepted, but omitted from help, errors and shell completion."""

    choices: Sequence[str]


class IfRepeated(NamedTuple):
    """The hint for a user who repeats an option that takes a single value."""

    hint: str


class HelpSection(NamedTuple):
    """A section of `--help` that lists an option after the command's main options."""

    title: str


class Parameter:
    """An option or positional argument of a command."""

    def __init__(self, name: str, hint: Any, default: Any, *, is_argument: bool = False) -> None:
        """Build a parameter from an `Annotated` type hint, as described in the module docstring."""
        kind, *metadata = get_args(hint)
        texts = [item for item in metadata if isinstance(item, str)]
        flags = [item for item in texts if item.startswith("-")]
        *metavar, self.help = (item for item in texts if item not in flags)
        self.name = name
        self.default = default
        self.kind = get_args(kind)[0] if NoneType in get_args(kind) else kind
        if kind == Quorum | None:
            self.kind = Quorum
        self._origin = get_origin(self.kind)
        self.is_required = default is Signature.empty
        self.is_variadic = self._origin in (list, tuple)
        self.flags = [] if is_argument else flags or [f"--{name.strip('_').replace('_', '-')}"]
        """The option's flags, such as `-r`. Empty for a positional argument."""
        self.choices: Sequence[str] = ()
        if self._origin is Literal:
            self.choices = get_args(self.kind)
        elif isinstance(self.kind, EnumType):
            self.choices = tuple(self.kind)
        self.accepted_choices = self.choices
        """All valid choices, including the unlisted ones that `choices` omits."""
        unlisted = next((item.choices for item in metadata if isinstance(item, Unlisted)), ())
        self.choices = tuple(choice for choice in self.choices if choice not in unlisted)
        self.metavar = f"<{'|'.join(self.choices)}>" if self.choices else ""
        """The placeholder for the value in help text."""
        self.metavar = (
            "".join(metavar) or self.metavar or _DEFAULT_METAVARS.get(self.kind, name.upper())
        )
        needs = [item for item in metadata if isinstance(item, Capability | BuiltinOnly | ABCMeta)]
        self.needs = cast(Need, needs[0]) if needs else None
        """The role or capability that the engine must have if this parameter is given."""
        functions = (item for item in metadata if callable(item) and item not in needs)
        self.completer: Completer | None = next(functions, None)
        self._repetition_hint = next(
            (item.hint for item in metadata if isinstance(item, IfRepeated)),
            "specify it once, and repeat the command for other values",
        )
        self.section = next((item.title for item in metadata if isinstance(item, HelpSection)), "")
        self._limits = next((item for item in metadata if isinstance(item, Between)), Between())

    def __str__(self) -> str:
        return max(self.flags, key=len, default=self.metavar.strip("[].,"))

    def parse(self, words: Sequence[str]) -> Any:
        """Convert the raw strings to the parameter's type, or raise `InvalidRequestError`."""
        if self.kind is bool:
            return True
        if "" in words and self.name not in MAY_BE_EMPTY:
            raise InvalidRequestError(
                f"{self} must not be empty", hint="check for an unset shell variable"
            )
        if self._origin is tuple:
            return tuple(split_list(words))
        if self._origin is dict:
            kind = get_args(self.kind)[1]
            pairs = parse_assignments(words, label=str(self), example=self.metavar)
            return {
                name: self._parse_value(text, kind, f"{self} for {name}") for name, text in pairs
            }
        if self._origin is list:
            return [self._parse_value(text, get_args(self.kind)[0], str(self)) for text in words]
        if len(set(words)) > 1 and not self._is_setting():
            raise InvalidRequestError(
                f"{self} takes one value, but was given {len(words)} times",
                hint=self._repetition_hint,
            )
        return self._parse_value(words[-1], self.kind, str(self))

    def _is_setting(self) -> bool:
        """Return True if a later value overrides an earlier one, as from a shell alias.

        A user who repeats a name, a file or a piece of data expects every value to count.
        """
        return self.kind not in (str, bytes, Path) and str(self) not in UNREPEATABLE_NUMBERS

    def _parse_value(self, word: str, kind: Any, label: str) -> Any:
        if kind in _PARSERS:
            return _PARSERS[kind](word, label)
        if kind in (int, float):
            return self._parse_number(word, kind, label)
        if self.choices and word not in self.accepted_choices:
            *others, last = self.choices
            expected = f"{', '.join(others)} or {last}" if others else last
            name = "the argument" if label == "|".join(self.choices) else label
            raise InvalidRequestError(f"{name} must be {expected}, not {word!r}", rejected=word)
        return kind(word) if isinstance(kind, type) else word

    def _parse_number(self, word: str, kind: Any, label: str) -> Any:
        minimum, maximum = self._limits
        try:
            number = kind(word)
        except ValueError:
            number = nan
        if minimum <= number <= maximum:
            return min(number, sys.maxsize) if kind is int and minimum > -inf else number
        expected = _describe_range(kind, self._limits)
        raise InvalidRequestError(f"{label} must be {expected}, not {word[:80]!r}")


def _describe_range(kind: type, limits: Between) -> str:
    """Describe the accepted numbers, for example "an integer from 1 to 256"."""
    noun, spec = ("an integer", ".0f") if kind is int else ("a number", "g")
    minimum, maximum = limits
    if minimum == -inf:
        return noun
    if maximum < inf:
        return f"{noun} from {minimum:{spec}} to {maximum:{spec}}"
    if kind is int and minimum in (0, 1):
        return "a positive integer" if minimum else "a non-negative integer"
    return f"{noun} of at least {minimum:{spec}}"


def parse_assignments(
    words: Iterable[str], *, label: str, example: str
) -> Iterable[tuple[str, str]]:
    """Parse `n1=2,n2=1` into (name, value) pairs, or raise `InvalidRequestError`."""
    assigned: dict[str, str] = {}
    for part in split_list(words):
        name, _, value = part.partition("=")
        if not name or not value:
            raise InvalidRequestError(f"{label} must have the form {example}, not {part!r}")
        if assigned.setdefault(name, value) != value:
            raise InvalidRequestError(f"{label} has two different values for {name}")
    return assigned.items()
