"""Selectors, which extract values from a command's output: the syntax of `value = "..."`.

    siblings[*].value           the value of every sibling, as a list
    pairs[0].state              the state of the first pair
    nodes[id=n3].state          the state of the node whose id is n3
    sum(faults[*].hits)         an aggregate of a list; also count(...) and max(...)
    [*].key                     for output that is itself a list (JSON Lines)

A missing field or a filter without a match raises `ValueNotFoundError` instead of evaluating to
false. Only a list produced by `[*]` may be empty.

JMESPath is the usual language for this purpose and has similar paths, but it returns null for a
missing field and its `[*]` skips missing fields. A scenario could not distinguish "false" from
"absent", and would pass or fail checks that should be undecided.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

from kvctl_node.errors import StoreError

_CALL = re.compile(r"(?P<function>[a-z]+)\((?P<path>.*)\)\Z")
_SEGMENT = re.compile(
    r"\.?(?P<name>[A-Za-z_][\w-]*)|\[(?P<index>\d{1,99}|\*)\]|\[(?P<field>[\w-]+)=(?P<wanted>[^\]]*)\]"
)


class SelectionSyntaxError(StoreError):
    """A selector is malformed."""

    kind = "usage"


class ValueNotFoundError(StoreError):
    """The selected value is missing from the output or has the wrong type."""

    kind = "undecided"


def _total(values: list[Any]) -> Any:
    return sum(_numbers(values))


def _maximum(values: list[Any]) -> Any:
    if not values:
        raise ValueNotFoundError("cannot take the maximum of an empty list")
    return max(_numbers(values))


def _numbers(values: list[Any]) -> list[float]:
    for value in values:
        if isinstance(value, bool) or not isinstance(value, int | float):
            raise ValueNotFoundError(f"{value!r} is not a number")
    return values


_FUNCTIONS: dict[str, Callable[[list[Any]], Any]] = {"count": len, "sum": _total, "max": _maximum}


def validate_selector(text: str) -> None:
    """Raise `SelectionSyntaxError` if `text` is not a valid selector."""
    _parse(text)


def first_segment(text: str) -> str:
    """Return the start of a selector's path, such as `nodes` or `[*]`."""
    _, segments = _parse(text)
    return segments[0][0].removeprefix(".")


def compile_pattern(pattern: str, hint: str) -> re.Pattern[str]:
    """Compile a regular expression, or raise `SelectionSyntaxError` with the hint."""
    try:
        return re.compile(pattern)
    except (re.error, OverflowError, RecursionError) as error:
        raise SelectionSyntaxError(f"invalid pattern {pattern!r}: {error}", hint) from error


def validate_pattern(pattern: str) -> None:
    """Raise `SelectionSyntaxError` unless `pattern` is a regular expression with one group."""
    hint = r"put the part to extract in parentheses, as in 'revision (\d+)'"
    groups = compile_pattern(pattern, hint).groups
    if groups != 1:
        raise SelectionSyntaxError(f"pattern {pattern!r} must have one group, not {groups}", hint)


def extract_fields(text: str, patterns: Mapping[str, str]) -> dict[str, str | int]:
    """Return the group of each pattern's first match in `text`, as an integer if it is one.

    A pattern without a match yields no field, so selecting it makes the run inconclusive.
    """
    fields: dict[str, str | int] = {}
    for name, pattern in patterns.items():
        match = re.search(pattern, text, re.MULTILINE)
        if match is not None and (found := match[1]) is not None:
            fields[name] = int(found) if re.fullmatch(r"0|-?[1-9][0-9]{0,18}", found) else found
    return fields


def select(document: Any, text: str) -> Any:
    """Return the value that the selector `text` picks from `document`.

    Raise `ValueNotFoundError` if the value is missing, or `SelectionSyntaxError` if the selector is
    malformed.
    """
    function, segments = _parse(text)
    value = _follow(document, segments)
    if function is None:
        return value
    if not isinstance(value, list):
        raise ValueNotFoundError(f"{text} expects a list, got {value!r}")
    return function(value)


def _parse(text: str) -> tuple[Callable[[list[Any]], Any] | None, list[re.Match[str]]]:
    function = None
    path = text.strip()
    call = _CALL.match(path)
    if call is not None:
        function = _FUNCTIONS.get(call["function"])
        if function is None:
            raise SelectionSyntaxError(
                f"unknown function {call['function']!r} in selector {text!r}",
                hint=f"use one of: {', '.join(_FUNCTIONS)}",
            )
        path = call["path"].strip()
    segments: list[re.Match[str]] = []
    offset = 0
    while offset < len(path):
        segment = _SEGMENT.match(path, offset)
        if segment is None:
            raise SelectionSyntaxError(
                f"invalid selector {text!r}: syntax error at {path[offset:]!r}",
                hint="use a path such as `siblings[*].value` or `sum(faults[*].hits)`",
            )
        segments.append(segment)
        offset = segment.end()
    if not segments:
        raise SelectionSyntaxError("empty selector", hint="use a path such as `siblings[*].value`")
    return function, segments


def _follow(value: Any, segments: list[re.Match[str]]) -> Any:
    for index, segment in enumerate(segments):
        if segment["index"] == "*":
            if not isinstance(value, list):
                raise ValueNotFoundError(f"[*] expects a list, got {value!r}")
            return [_follow(item, segments[index + 1 :]) for item in value]
        value = _apply_segment(value, segment)
    return value


def _apply_segment(value: Any, segment: re.Match[str]) -> Any:
    if segment["name"] is not None:
        if not isinstance(value, dict) or segment["name"] not in value:
            raise ValueNotFoundError(f"field {segment['name']!r} not found")
        return value[segment["name"]]
    if not isinstance(value, list):
        raise ValueNotFoundError(f"{segment[0]} expects a list, got {value!r}")
    if segment["index"] is not None:
        index = int(segment["index"])
        if index >= len(value):
            raise ValueNotFoundError(
                f"index {index} is out of range for a list of length {len(value)}"
            )
        return value[index]
    for item in value:
        if isinstance(item, dict) and str(item.get(segment["field"])) == segment["wanted"]:
            return item
    raise ValueNotFoundError(f"no list element has {segment['field']}={segment['wanted']}")
