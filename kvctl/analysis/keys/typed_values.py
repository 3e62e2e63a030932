"""Descriptions of a counter or a set, and of the parts that a read combines it from."""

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


def describe_whole(version: Version) -> str:
    """Return a phrase such as `a counter with total 7`."""
    if version.elements is None:
        return f"a counter with total {version.total}"
    return f"a set of {pluralize(len(version.elements), 'element')}"


def explain_parts(version: Version) -> Iterator[str]:
    """Yield the parts of a counter or a set, each on an indented line."""
    return _explain_counter(version) if version.type == "counter" else _explain_set(version)


def _explain_counter(counter: Version) -> Iterator[str]:
    for dot, subtotal in counter.parts:
        owner = "loaded total" if dot[0] == RESTORED else f"subtotal of {dot[0]}"
        yield f"  {owner}: {int(subtotal)} (dot {format_dot(dot)})"
    if sum(int(subtotal) for _, subtotal in counter.parts) != counter.total:
        yield "  a repeated load counts only once"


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


def _format_element(element: bytes) -> str:
    text = element.decode("utf-8", "backslashreplace")
    if len(text) > _ELEMENT_CHARS_MAX:
        text = text[:_ELEMENT_CHARS_MAX] + "..."
    return escape_unprintable(text) or "(empty)"
