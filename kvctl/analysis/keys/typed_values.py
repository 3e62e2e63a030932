"""Explanations of how a read combines the siblings of a counter or a set into one value."""

from collections.abc import Iterator

from kvctl.analysis.keys.write_clock import Dot
from kvctl.client import Version
from kvctl.text.dots import format_dot
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import join_with_and
from kvctl.text.plural import pluralize
from kvctl.transfer.formats.reader_types import RESTORED

ELEMENTS_SHOWN_MAX = 50
_ELEMENT_CHARS_MAX = 60


def explain_parts(version: Version) -> Iterator[str]:
    """Yield the parts of a counter or a set, each on an indented line, and how they combine."""
    return _explain_counter(version) if version.type == "counter" else _explain_set(version)


def _explain_counter(counter: Version) -> Iterator[str]:
    for dot, subtotal in counter.parts:
        owner = "loaded total" if dot[0] == RESTORED else f"subtotal of {dot[0]}"
        yield f"  {owner}: {int(subtotal)} (dot {format_dot(dot)})"
    first, *rest = subtotals = [int(subtotal) for _, subtotal in counter.parts]
    if sum(subtotals) != counter.total:
        yield f"The total is {counter.total}, because a repeated load counts only once."
    elif rest:
        terms = "".join(f" {'-' if term < 0 else '+'} {abs(term)}" for term in rest)
        yield f"The total is the sum of the subtotals: {first}{terms} = {counter.total}."
    else:
        yield f"The total is the only subtotal: {first}."
    yield "Each node adds only to its own subtotal, so increments never conflict."


def _explain_set(version: Version) -> Iterator[str]:
    dots: dict[bytes, list[Dot]] = {}
    for dot, element in version.parts:
        dots.setdefault(element, []).append(dot)
    for element in sorted(dots)[:ELEMENTS_SHOWN_MAX]:
        noun = "dot" if len(dots[element]) == 1 else "dots"
        listed = join_with_and([format_dot(dot) for dot in dots[element]])
        yield f"  {_format_element(element)} ({noun} {listed})"
    if (omitted := len(dots) - ELEMENTS_SHOWN_MAX) > 0:
        yield f"  and {pluralize(omitted, 'more element')}"
    yield "Each add creates a dot, and an element is in the set while it has a dot."
    yield "A remove deletes only the dots that it has seen, so a concurrent add wins."


def _format_element(element: bytes) -> str:
    text = element.decode("utf-8", "backslashreplace")
    if len(text) > _ELEMENT_CHARS_MAX:
        text = text[:_ELEMENT_CHARS_MAX] + "..."
    return escape_unprintable(text) or "(empty)"
