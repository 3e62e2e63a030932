"""Export of a run as a Mermaid sequence diagram, for slides and bug reports.

Example output:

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

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from textwrap import wrap

from kvctl.analysis.diagrams.sequence_diagram import DETAILS_CHARS, escape_mermaid
from kvctl.extensions.lab.steps.event_log import EntryKind, JournalEntry
from kvctl.extensions.lab.steps.record_text import join_names
from kvctl.extensions.lab.steps.session import Run

LINES_MAX = 4
"""Line limit for one label. Long values are truncated."""
_NOT_DRAWN = ("expect", "hold", "where")
"""Steps that do not change the cluster."""
_CLIENT_KINDS = (EntryKind.ASKED, EntryKind.ANSWERED)
_WAIT_S_MIN = 1
"""The shortest advance of the clock that is worth drawing."""
_SHOWN = (*_CLIENT_KINDS, EntryKind.HAPPENED, EntryKind.ARRIVED, EntryKind.LOST)


def draw(run: Run) -> str:
    """Return the Mermaid source for a run."""
    drawn = [step for step in run.history if not step.line.startswith(_NOT_DRAWN)]
    entries = [
        entry
        for step in drawn
        for entry in step.entries
        if entry.kind in _SHOWN and (entry.waited_s is None or entry.waited_s >= _WAIT_S_MIN)
    ]
    clients = dict.fromkeys(entry.other for entry in entries if entry.kind in _CLIENT_KINDS)
    aliases = {name: f"c{index}" for index, name in enumerate(clients)}
    aliases |= {name: f"p{index}" for index, name in enumerate(run.cluster.hosts)}
    lines = [
        f"{'actor' if name in clients else 'participant'} {alias} as {escape_mermaid(name)}"
        for name, alias in aliases.items()
    ]
    lines += _body(entries, aliases)
    for flight in run.cluster.in_flight.flights:
        ends = f"{aliases[flight.sender]}--){aliases[flight.receiver]}"
        label = f"in flight: {flight.label.kind.word} {flight.label.line}".rstrip()
        lines.append(f"{ends}: {_wrap_label(label)}")
    return "".join(["sequenceDiagram\n", *(f"    {line}\n" for line in lines)])


def _body(entries: Sequence[JournalEntry], aliases: dict[str, str]) -> Iterator[str]:
    """Yield an arrow for each message, and notes for the node events between messages."""
    for is_node_event, group in groupby(entries, key=lambda item: item.kind is EntryKind.HAPPENED):
        if is_node_event:
            yield from _notes(group, aliases)
        else:
            yield from (_arrow(entry, aliases) for entry in group)


def _notes(entries: Iterable[JournalEntry], aliases: dict[str, str]) -> Iterator[str]:
    """Yield one note per node, merging the notes of nodes that had identical events."""
    texts: dict[str, list[str]] = {}
    for entry in entries:
        texts.setdefault(entry.node, []).append(entry.text)
    nodes_by_texts: dict[tuple[str, ...], list[str]] = {}
    for node, node_texts in texts.items():
        nodes_by_texts.setdefault(tuple(node_texts), []).append(node)
    nodes = [alias for alias in aliases.values() if alias.startswith("p")]
    for shared_texts, names in nodes_by_texts.items():
        is_single_node = len(names) == 1 and names[0]
        over = (
            aliases[names[0]] if is_single_node else ",".join(dict.fromkeys((nodes[0], nodes[-1])))
        )
        heading = () if len(names) == 1 else (f"each of {join_names(names)}:",)
        yield f"Note over {over}: {'<br/>'.join(map(_wrap_label, (*heading, *shared_texts)))}"


def _arrow(entry: JournalEntry, aliases: dict[str, str]) -> str:
    node, peer = aliases[entry.node], aliases[entry.other]
    ends = {
        EntryKind.ASKED: f"{peer}->>{node}",
        EntryKind.ANSWERED: f"{node}-->>{peer}",
        EntryKind.ARRIVED: f"{node}->>{peer}",
        EntryKind.LOST: f"{node}-x{peer}",
    }[entry.kind]
    lost = " (lost)" if entry.kind is EntryKind.LOST else ""  # The cross is easy to miss.
    return f"{ends}: {_wrap_label(entry.caption)}{lost}"


def _wrap_label(text: str) -> str:
    """Wrap and escape a label for Mermaid."""
    lines = wrap(text, DETAILS_CHARS, max_lines=LINES_MAX, placeholder=" ...")
    return "<br/>".join(map(escape_mermaid, lines))
