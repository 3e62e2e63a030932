"""The symbols on each page, which the help explains. A meaning must fit on one line."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.diagrams.space_time import REPORTER, SUBJECT
from kvctl.dashboard.widgets.divergent_text import DIVERGED
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    COUNTED,
    DIM,
    ELLIPSIS,
    EMPTY,
    FULL,
    LATE,
    NOT_COUNTED,
    OK,
    UNREACHABLE,
    WARN,
    condition_label,
    condition_style,
)
from kvctl.dashboard.widgets.ring_legend import Rim, rim_legend
from kvctl.health.node_states import Condition

SYMBOL_WIDTH, MEANING_WIDTH = 11, 64


class Symbol(NamedTuple):
    """Something that a page draws, and what it means."""

    example: str
    meaning: str | Text
    style: str = "bold"


_STATES = Symbol(
    "node",
    Text(" ").join(Text(condition_label(state), condition_style(state)) for state in Condition),
)
_AT_LEAST = Symbol("28+", "at least 28; a node that is not responding may have more", WARN)
_DIVERGED = Symbol(DIVERGED, "concurrent versions that no node holds together yet", WARN)
_ARC = Symbol("arc", "a node's share of the data; neighboring arcs are unrelated")
_STRIP = (
    Symbol("[166]", "the selected range, with its replicas below it"),
    Symbol("n5*", "a fallback node: the next other node in the ranges that follow"),
)
_BY_PAGE: Mapping[str, Sequence[Symbol]] = {
    "overview": (
        Symbol(
            f"{COUNTED} {NOT_COUNTED} {UNREACHABLE}",
            "counted toward the quorum; contacted only; unreachable",
        ),
        Symbol("n3 for n1", "n3 is the fallback node for n1, and stores a hint for it", WARN),
        Symbol(f"{LATE} 1.4s", "a peer that is up but late, and its round trip", WARN),
        _ARC,
        Symbol("n4(2)", "n4 is the second of the nodes that store the located key", OK),
        _DIVERGED,
    ),
    "vnodes": _STRIP,
    "key": (
        *_STRIP,
        Symbol("n1:2", "a version: the second write that n1 coordinated"),
        Symbol("{n1:2}", "a vector clock: the copy has seen n1's first two writes"),
        Symbol("highlight", "a copy that has changed in the last few seconds"),
        Symbol(f"{ELLIPSIS} #2", "a cut value; a number for values that would look alike"),
    ),
    "conflicts": (
        Symbol("n1:2", "a sibling's dot: the second write that n1 coordinated"),
        Symbol("◆", "the sibling's own write", BAD),
        Symbol(f"{FULL} {EMPTY}", "a write that the sibling had seen; one that it had not"),
        _DIVERGED,
    ),
    "merkle": (
        Symbol("●", "a subtree that is equal on both nodes", OK),
        Symbol("✗", "a subtree that differs", BAD),
        Symbol("·", "a subtree without keys", DIM),
    ),
    "timeline": (
        Symbol(REPORTER, "the node that recorded the event"),
        Symbol(SUBJECT, "the node that the event is about"),
    ),
    "lab": (
        Symbol("●──►", "a message that was delivered"),
        Symbol("●╌╌▷", "a message in flight", WARN),
        Symbol(f"●──{UNREACHABLE}", "a message that was lost", BAD),
    ),
}
_BY_SURVEY_PAGE: Mapping[str, Sequence[Symbol]] = {"overview": (_ARC,)}
_WITH_STATES = ("overview", "nodes", "lab")


def symbol_lines(page: str, *, is_survey: bool = False, use_symbols: bool = False) -> list[Text]:
    """Explain the symbols on a page and in the header. `use_symbols` is as in a render context."""
    symbols = list((_BY_SURVEY_PAGE if is_survey else _BY_PAGE).get(page, ()))
    if page == "overview":
        rim = rim_legend(
            tuple(Rim), MEANING_WIDTH, use_symbols=use_symbols, failure="requests fail"
        )
        symbols.append(Symbol("rim", Text.assemble("range health: ", rim)))
    if page in _WITH_STATES:
        symbols.append(_STATES)
    return [
        Text.assemble((example.ljust(SYMBOL_WIDTH), style), meaning)
        for example, meaning, style in (*symbols, _AT_LEAST)
    ]
