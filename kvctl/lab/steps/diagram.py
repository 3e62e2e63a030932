"""A run as a sequence diagram in Mermaid's notation, for slides and bug reports.

    sequenceDiagram
        actor c0 as the client
        participant p0 as n1
        participant p1 as n2
        c0->>p0: put cart = apples
        Note over p0: stored cart = apples
        p0->>p1: put cart = apples
        p0-xp1: get cart (lost)

An arrow stands where a message arrived, and one with a cross where it was lost. Source:
mermaid.js.org/syntax/sequenceDiagram.html.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from textwrap import wrap

from kvctl.analysis.diagrams.sequence_diagram import DETAILS_CHARS, mermaid_text
from kvctl.lab.steps.journal import Entry, EntryKind
from kvctl.lab.steps.message_labels import listed
from kvctl.lab.steps.session import Run

LINES_MAX = 4
"""Of one sentence; a value may be much longer."""
_NOT_DRAWN = ("expect", "hold", "where")
"""Steps that change nothing."""
_WITH_CLIENT = (EntryKind.ASKED, EntryKind.ANSWERED)
_MOMENT = re.compile(r"time advanced by \d+ms")
"""Of the time that passes, only what a person would notice is drawn."""
_SHOWN = (*_WITH_CLIENT, EntryKind.HAPPENED, EntryKind.ARRIVED, EntryKind.LOST)


def draw(run: Run) -> str:
    """The whole diagram."""
    drawn = [taken for taken in run.taken if not taken.line.startswith(_NOT_DRAWN)]
    entries = [
        entry
        for taken in drawn
        for entry in taken.entries
        if entry.kind in _SHOWN and not _MOMENT.fullmatch(entry.text)
    ]
    clients = dict.fromkeys(entry.other for entry in entries if entry.kind in _WITH_CLIENT)
    places = {name: f"c{at}" for at, name in enumerate(clients)}
    places |= {name: f"p{at}" for at, name in enumerate(run.cluster.hosts)}
    lines = [
        f"{'actor' if name in clients else 'participant'} {place} as {mermaid_text(name)}"
        for name, place in places.items()
    ]
    lines += _body(entries, places)
    for flight in run.cluster.air.flights:
        ends = f"{places[flight.sender]}--){places[flight.receiver]}"
        told = f"in flight: {flight.told.kind.word} {flight.told.line}".rstrip()
        lines.append(f"{ends}: {_wrapped(told)}")
    return "".join(["sequenceDiagram\n", *(f"    {line}\n" for line in lines)])


def _body(entries: Sequence[Entry], places: dict[str, str]) -> Iterator[str]:
    """What happens at the nodes between two messages is a note for each, or one for those alike."""
    for happens, group in groupby(entries, key=lambda one: one.kind is EntryKind.HAPPENED):
        if happens:
            yield from _notes(group, places)
        else:
            yield from (_arrow(entry, places) for entry in group)


def _notes(entries: Iterable[Entry], places: dict[str, str]) -> Iterator[str]:
    texts: dict[str, list[str]] = {}
    for entry in entries:
        texts.setdefault(entry.node, []).append(entry.text)
    alike: dict[tuple[str, ...], list[str]] = {}
    for node, said in texts.items():
        alike.setdefault(tuple(said), []).append(node)
    nodes = [place for place in places.values() if place.startswith("p")]
    for texts_alike, names in alike.items():
        is_one = len(names) == 1 and names[0]
        over = places[names[0]] if is_one else ",".join(dict.fromkeys((nodes[0], nodes[-1])))
        who = () if len(names) == 1 else (f"each of {listed(names)}:",)
        yield f"Note over {over}: {'<br/>'.join(map(_wrapped, (*who, *texts_alike)))}"


def _arrow(entry: Entry, places: dict[str, str]) -> str:
    here, there = places[entry.node], places[entry.other]
    ends = {
        EntryKind.ASKED: f"{there}->>{here}",
        EntryKind.ANSWERED: f"{here}-->>{there}",
        EntryKind.ARRIVED: f"{here}->>{there}",
        EntryKind.LOST: f"{here}-x{there}",
    }[entry.kind]
    # What is of a key reads as a sentence; `hashes: 8 range hashes` does not.
    has_key = entry.told is not None and entry.told.key
    between = " " if has_key or entry.kind in _WITH_CLIENT or not entry.text else ": "
    told = f"{entry.message}{between}{entry.text}".strip()
    lost = " (lost)" if entry.kind is EntryKind.LOST else ""  # the cross is easily overlooked
    return f"{ends}: {_wrapped(told)}{lost}"


def _wrapped(text: str) -> str:
    """A sentence in lines that fit a diagram."""
    lines = wrap(text, DETAILS_CHARS, max_lines=LINES_MAX, placeholder=" ...")
    return "<br/>".join(map(mermaid_text, lines))
