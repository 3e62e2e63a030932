"""Display text for a record as one node stores it, for `inspect`, the dashboard and the lab.

n1:2                   bread
n4:1                   (tombstone)
n2:1                   token (expired)
n1:3, n2:1             7 (n1 +5, n2 +2)        a counter, with the subtotal of each node
n1:1, n1:2             {eggs, milk}            a set
revision 1, ballot 3   ann                     a proposal for a linearizable key
"""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from kvctl.text.dots import format_dot
from kvctl.text.durations import format_duration
from kvctl_node.causality.causal_context import CausalContext, fold_dot, split_actor
from kvctl_node.causality.crdt import elements_of, total_of
from kvctl_node.causality.dvvset import Sibling, StoredObject, ValueType
from kvctl_node.causality.expiry import has_expired
from kvctl_node.causality.register import ACTOR as PAXOS_ACTOR

DOTS_SHOWN_MAX = 3

FormatValue = Callable[[bytes], str]
"""A function that escapes a value for one line, and may truncate it."""


def describe_record(
    stored: StoredObject, context: CausalContext, now_ms: int, format_value: FormatValue
) -> list[tuple[str, str]]:
    """Return the version and value of each sibling, with dots numbered as in `context`. HOT PATH.

    The parts of a counter or a set share one line, unless they expire at different times.
    """
    plain = []
    parts: dict[tuple[ValueType, str], list[Sibling]] = {}
    for sibling in stored.siblings:
        if sibling.type is ValueType.VALUE:
            plain.append(sibling)
        else:
            parts.setdefault((sibling.type, _expiry_suffix(sibling, now_ms)), []).append(sibling)
    lines = []
    for (kind, suffix), siblings in parts.items():
        if kind is ValueType.COUNTER:
            value = f"{total_of(siblings)} ({format_subtotals(siblings)})"
        else:
            value = format_value(join_elements(sorted(elements_of(siblings))))
        dots = [fold_dot(sibling.dot, context) for sibling in siblings]
        lines.append((format_dots(dots), value + suffix))
    for sibling in plain:
        if sibling.value is None:
            value = "(removal marker)" if parts else "(tombstone)"
        elif sibling.value.endswith(b")"):  # It could be mistaken for one of these annotations.
            value = f"'{format_value(sibling.value)}'"
        else:
            value = format_value(sibling.value)
        lines.append((_format_version(sibling, context), value + _expiry_suffix(sibling, now_ms)))
    return lines


def _expiry_suffix(sibling: Sibling, now_ms: int) -> str:
    if (expires_ms := sibling.expires_ms) is None:
        return ""
    if has_expired(sibling, now_ms):
        return " (expired)"
    return f" (TTL {format_duration(math.ceil((expires_ms - now_ms) / 1000))})"


def _format_version(sibling: Sibling, context: CausalContext) -> str:
    if sibling.actor == PAXOS_ACTOR:
        return f"revision {sibling.basis}, ballot {sibling.counter}"
    if len(context.vector) == 1 and not context.detached:  # A single actor needs no folding.
        return f"{sibling.actor.partition('#')[0]}:{sibling.counter}"
    return format_dots([fold_dot(sibling.dot, context)])


def format_dots(dots: Sequence[tuple[str, int]]) -> str:
    """Format dots as `n1:2, n4:1`. Those beyond `DOTS_SHOWN_MAX` are only counted."""
    listed = ", ".join(map(format_dot, dots[:DOTS_SHOWN_MAX]))
    omitted = len(dots) - DOTS_SHOWN_MAX
    return f"{listed} and {omitted} more" if omitted > 0 else listed


def format_subtotals(siblings: Iterable[Sibling]) -> str:
    """Format each node's share of a counter, as in `n1 +5, n2 -2`."""
    subtotals: Counter[str] = Counter()
    for sibling in siblings:
        if sibling.type is ValueType.COUNTER:
            subtotals[split_actor(sibling.actor)[0]] += total_of([sibling])
    return ", ".join(f"{node} {subtotal:+}" for node, subtotal in subtotals.items())


def join_elements(elements: Iterable[bytes]) -> bytes:
    """Join a set's elements as `{a, b}`, and quote those that are empty or contain a comma."""
    quoted = (item if item and b"," not in item else b"'%s'" % item for item in elements)
    return b"{%s}" % b", ".join(quoted)
