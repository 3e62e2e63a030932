"""The comparisons of a check.

A stored value is text, even if `incr` wrote it, so a number is compared with numeric text by value.
Two strings are equal only if their text is. The comparisons that need numbers convert both sides.

A negative comparison passes whenever the two sides have different shapes, so it would be unable to
fail on a list of siblings. `differs_from` and `lacks` therefore look inside lists and siblings.
"""

import operator
import re
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

_INTEGER = re.compile(r"[+-]?[0-9]{1,4000}")
"""The length is limited because `int` raises an error for more than 4,300 digits."""
_DECIMAL = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]+)?")
_NUMBER = "a number"
_TYPE_NAMES: dict[type, str] = {
    bool: "a boolean",
    int: _NUMBER,
    float: _NUMBER,
    str: "a string",
    list: "a list",
    dict: "a table",
    type(None): "null",
}


class Comparison(NamedTuple):
    """One kind of comparison. Its functions take the actual value, and then the expected one."""

    template: str
    """The text after "expected"."""
    holds: Callable[[Any, Any], bool]
    type_mismatch: Callable[[Any, Any], str]
    """Describes the types if they are the cause of a failure, and otherwise returns ""."""


def _as_number(value: Any) -> int | float | None:
    """Return the value of a number or of numeric text, or None for anything else."""
    if isinstance(value, str):
        text = value.removesuffix("\n")  # A command's output ends with a newline.
        if _INTEGER.fullmatch(text):
            return int(text)
        return float(text) if _DECIMAL.fullmatch(text) else None
    return value if isinstance(value, int | float) and not isinstance(value, bool) else None


def _equals(actual: Any, expected: Any) -> bool:
    if isinstance(actual, list) and isinstance(expected, list):
        return len(actual) == len(expected) and all(map(_equals, actual, expected))
    if isinstance(actual, dict) and isinstance(expected, dict):
        has_same_keys = actual.keys() == expected.keys()
        return has_same_keys and all(_equals(actual[key], expected[key]) for key in actual)
    if isinstance(actual, str) != isinstance(expected, str):
        number = _as_number(actual)
        return number is not None and number == _as_number(expected)
    return bool(actual == expected)


def _equals_in_any_order(actual: Any, expected: list[Any]) -> bool:
    """Return whether the elements of two lists can be paired.

    Strings are paired first, and with strings if possible, because a number can equal several
    different strings.
    """
    if not isinstance(actual, list) or len(actual) != len(expected):
        return False
    unpaired = sorted(actual, key=_strings_first)
    for item in sorted(expected, key=_strings_first):
        for index, candidate in enumerate(unpaired):
            # Python considers True equal to 1, but a boolean must be paired with a boolean.
            if isinstance(candidate, bool) == isinstance(item, bool) and _equals(candidate, item):
                del unpaired[index]
                break
        else:
            return False
    return True


def _strings_first(value: Any) -> tuple[bool, bytes]:
    return not isinstance(value, str), msgspec.json.encode(value)


def _contains(actual: Any, item: Any) -> bool:
    """Return whether a list has `item` as an element, or a string has it as a substring.

    In a string, an item that is not a string itself is searched for by its JSON encoding.
    """
    if isinstance(actual, str):
        text = item if isinstance(item, str) else msgspec.json.encode(item).decode()
        return text in actual
    return isinstance(actual, list) and any(_equals(element, item) for element in actual)


def _sibling_content(value: Any) -> Any:
    """Return the value or the set elements of a sibling, and anything else unchanged."""
    if isinstance(value, dict) and value.keys() >= {"value", "dot"}:
        return value.get("elements", value["value"])
    return value


def _amounts_to(actual: Any, expected: Any) -> bool:
    """Return whether the values are equal once siblings and one-element lists are unwrapped."""
    content = _sibling_content(actual)
    if _equals(actual, expected) or _equals(content, expected):
        return True
    if not isinstance(content, list):
        return False
    if len(content) == 1 and _amounts_to(content[0], expected):
        return True
    has_same_length = isinstance(expected, list) and len(content) == len(expected)
    return has_same_length and all(map(_amounts_to, content, expected))


def _differs_from(actual: Any, expected: Any) -> bool:
    return not _amounts_to(actual, expected)


def _has_nested(elements: list[Any], item: Any) -> bool:
    """Return whether `item` is among `elements`, or inside a nested list or a sibling."""
    for element in elements:
        if _amounts_to(element, item):
            return True
        content = _sibling_content(element)
        if isinstance(content, list) and _has_nested(content, item):
            return True
    return False


def _lacks(actual: Any, item: Any) -> bool:
    if isinstance(actual, list):
        return not _has_nested(actual, item)
    return isinstance(actual, str) and not _contains(actual, item)


def _ordering(template: str, compare: Callable[[Any, Any], bool]) -> Comparison:
    """Return a comparison that fails unless both sides are numbers or numeric text."""

    def holds(actual: Any, expected: Any) -> bool:
        numbers = _as_number(actual), _as_number(expected)
        return None not in numbers and compare(*numbers)

    return Comparison(template, holds, _number_mismatch)


def _type_name(value: Any) -> str:
    return _TYPE_NAMES.get(type(value), f"a {type(value).__name__}")


def _value_mismatch(actual: Any, expected: Any) -> str:
    if isinstance(actual, list) and isinstance(expected, list):
        mismatches = (_element_mismatch(actual, item) for item in expected)
        return next(filter(None, mismatches), "")
    are_numeric = _as_number(actual) is not None and _as_number(expected) is not None
    if are_numeric or _type_name(actual) == _type_name(expected):
        return ""
    return f"{_type_name(expected)}, not {_type_name(actual)}"


def _element_mismatch(actual: Any, item: Any) -> str:
    """Describe the types if `actual` is no container, or if none of its elements is like `item`."""
    if not isinstance(actual, list):
        return _container_mismatch(actual, item)
    if actual and all(_value_mismatch(element, item) for element in actual):
        return _value_mismatch(actual[0], item)
    return ""


def _container_mismatch(actual: Any, item: Any) -> str:
    return "" if isinstance(actual, list | str) else f"a list or a string, not {_type_name(actual)}"


def _number_mismatch(actual: Any, expected: Any) -> str:
    for value in actual, expected:
        if _as_number(value) is None:
            return f"{_NUMBER}, not {_type_name(value)}"
    return ""


COMPARISONS = {
    "equals": Comparison("{}", _equals, _value_mismatch),
    "differs_from": Comparison("anything but {}", _differs_from, lambda *_: ""),
    "any_order": Comparison("{} in any order", _equals_in_any_order, _value_mismatch),
    "contains": Comparison("a value containing {}", _contains, _element_mismatch),
    "lacks": Comparison("a value not containing {}", _lacks, _container_mismatch),
    "at_least": _ordering("at least {}", operator.ge),
    "at_most": _ordering("at most {}", operator.le),
    "exceeds": _ordering("more than {}", operator.gt),
    "less_than": _ordering("less than {}", operator.lt),
}
