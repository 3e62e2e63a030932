"""Export of a run as a Mermaid sequence diagram, for slides and bug reports.

    sequenceDiagram
        actor c0 as the client
        participant p0 as n1
        participant p1 as n2
        c0->>p0: put cart = apples
        Note over p0: stored cart = apples
        p0->>p1: put cart = apples
        p0-xp1: get cart (lost)

An arrow is drawn at the point where its message was delivered, and ends in a cross if the message
was lost. Source: mermaid.js.org/syntax/sequenceDiagram.html.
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
"""Line limit for one label. Long values are truncated."""
_NOT_DRAWN = ("expect", "hold", "where")
"""Steps that do not change the cluster."""
_WITH_CLIENT = (EntryKind.ASKED, EntryKind.ANSWERED)
_MOMENT = re.compile(r"time advanced by \d+ms")
"""Matches clock advances that are too short to be worth drawing."""
_SHOWN = (*_WITH_CLIENT, EntryKind.HAPPENED, EntryKind.ARRIVED, EntryKind.LOST)


def draw(run: Run) -> str:
    """Return the Mermaid source for a run."""
    drawn = [step for step in run.taken if not step.line.startswith(_NOT_DRAWN)]
    entries = [
        entry
        for step in drawn
        for entry in step.entries
        if entry.kind in _SHOWN and not _MOMENT.fullmatch(entry.text)
    ]
    clients = dict.fromkeys(entry.other for entry in entries if entry.kind in _WITH_CLIENT)
    aliases = {name: f"c{index}" for index, name in enumerate(clients)}
    aliases |= {name: f"p{index}" for index, name in enumerate(run.cluster.hosts)}
    lines = [
        f"{'actor' if name in clients else 'participant'} {alias} as {mermaid_text(name)}"
        for name, alias in aliases.items()
    ]
    lines += _body(entries, aliases)
    for flight in run.cluster.air.flights:
        ends = f"{aliases[flight.sender]}--){aliases[flight.receiver]}"
        label = f"in flight: {flight.told.kind.word} {flight.told.line}".rstrip()
        lines.append(f"{ends}: {_wrapped(label)}")
    return "".join(["sequenceDiagram\n", *(f"    {line}\n" for line in lines)])


def _body(entries: Sequence[Entry], places: dict[str, str]) -> Iterator[str]:
    """Yield an arrow for each message, and notes for the node events between messages."""
    for is_node_event, group in groupby(entries, key=lambda item: item.kind is EntryKind.HAPPENED):
        if is_node_event:
            yield from _notes(group, places)
        else:
            yield from (_arrow(entry, places) for entry in group)


def _notes(entries: Iterable[Entry], places: dict[str, str]) -> Iterator[str]:
    """Yield one note per node, merging the notes of nodes that had identical events."""
    texts: dict[str, list[str]] = {}
    for entry in entries:
        texts.setdefault(entry.node, []).append(entry.text)
    nodes_by_texts: dict[tuple[str, ...], list[str]] = {}
    for node, node_texts in texts.items():
        nodes_by_texts.setdefault(tuple(node_texts), []).append(node)
    nodes = [alias for alias in places.values() if alias.startswith("p")]
    for shared_texts, names in nodes_by_texts.items():
        is_single_node = len(names) == 1 and names[0]
        over = (
            places[names[0]] if is_single_node else ",".join(dict.fromkeys((nodes[0], nodes[-1])))
        )
        heading = () if len(names) == 1 else (f"each of {listed(names)}:",)
        yield f"Note over {over}: {'<br/>'.join(map(_wrapped, (*heading, *shared_texts)))}"


def _arrow(entry: Entry, places: dict[str, str]) -> str:
    node, peer = places[entry.node], places[entry.other]
    ends = {
        EntryKind.ASKED: f"{peer}->>{node}",
        EntryKind.ANSWERED: f"{node}-->>{peer}",
        EntryKind.ARRIVED: f"{node}->>{peer}",
        EntryKind.LOST: f"{node}-x{peer}",
    }[entry.kind]
    # `put cart = apples` reads well without a colon, but `hashes: 8 range hashes` needs one.
    has_key = entry.told is not None and entry.told.key
    separator = " " if has_key or entry.kind in _WITH_CLIENT or not entry.text else ": "
    label = f"{entry.message}{separator}{entry.text}".strip()
    lost = " (lost)" if entry.kind is EntryKind.LOST else ""  # The cross is easy to miss.
    return f"{ends}: {_wrapped(label)}{lost}"


def _wrapped(text: str) -> str:
    """Wrap and escape a label for Mermaid."""
    lines = wrap(text, DETAILS_CHARS, max_lines=LINES_MAX, placeholder=" ...")
    return "<br/>".join(map(mermaid_text, lines))
