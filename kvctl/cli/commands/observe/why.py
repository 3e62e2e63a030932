"""`kvctl why KEY`: how a key came to be what it is, from the events of all nodes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

from msgspec.structs import replace

from kvctl.cli.commands.data.versions import dot_in_words, is_tombstone
from kvctl.cli.commands.observe.logs import is_about
from kvctl.cli.invocation import Invocation, command
from kvctl.client.request_builder import check_key
from kvctl.cluster.observe.node_files import events_told
from kvctl.dashboard.view.drawing.space_time import clock_time, timeline_text
from kvctl.dashboard.view.questions.key_story import (
    Told,
    name_of,
    other_sentence,
    sentence_of,
    told,
    writes_in,
)
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.output.documents.data import StoryDocument, WriteDocument
from kvctl.output.terminal.output import one_line
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.events import NodeEvent


@command("why")
def why(
    run: Invocation,
    key: Annotated[bytes, "KEY", "The key; it need not exist any more."],
    *,
    diagram: Annotated[bool, "Draw the events, time downward, a column a node."] = False,
) -> ExitCode:
    """Explain the write history of a key.

    Who wrote what having seen what, where siblings came from and what ended them, who kept a hint
    and when it went home. In a flood of writes the nodes tell only some. Exits with 1 if nothing is
    told of the key.

    Examples:
      kvctl why cart:7               who wrote what, having seen what
      kvctl why cart:7 --diagram     the same events, a column for each node
    """
    directory, config = run.open_cluster()
    check_key(key, config.limits.key_bytes_max)
    text, names = key.decode(), config.names
    events = [event for event in events_told(directory, names) if is_about(event, text)]
    story = list(told(writes_in(events)))
    if run.out.is_json:
        run.out.json_line(StoryDocument(text, [_document(one) for one in story]))
    elif diagram:
        _draw(run, events, names)
    elif events:
        _tell(run, key, story, events)
    if not events:
        run.out.note("no node tells of the key: nobody wrote it, or it was long ago.")
        if text in names:
            run.out.note(f"hint: {text} is a node; kvctl gossip --explain tells of it.")
    return ExitCode.DONE if events else ExitCode.NO


def _document(one: Told) -> WriteDocument:
    write = one.write
    return WriteDocument(
        at=write.at_ms,
        node=write.node,
        op=write.op,
        dot=write.dot,
        version=sorted(write.saw.items()),
        replaced=list(one.replaced),
        beside=[other.dot for other in one.beside],
        acked=list(write.acked),
        hinted=dict(write.hinted),
    )


def _tell(run: Invocation, key: bytes, story: list[Told], events: list[NodeEvent]) -> None:
    lines = [(one.write.at_ms, sentence_of(one)) for one in story]
    lines += [(event.at_ms, text) for event in events if (text := other_sentence(event))]
    for at_ms, text in sorted(lines, key=lambda line: line[0]):
        run.out.sentence(f"{clock_time(at_ms)}  {text}")
    run.out.sentence(f"now           {_now(run, key)}")
    if story:
        last = name_of(story[-1].write.dot)
        run.out.told(f"{dot_in_words(last)}; kvctl help clock tells more.")


def _now(run: Invocation, key: bytes) -> str:
    """What a read finds at the end of the story."""
    try:
        with run.connect() as client:
            found = client.get(key, explain=True)
    except (ClusterUnreachableError, UnavailableError) as error:
        return f"it cannot be read: {error.message}"
    away = (found.explanation or {}).get("unreachable", [])
    unheard = f". {', '.join(away)} could not be reached, and may hold more" if away else ""
    if not found.found:
        held = "a tombstone, which remembers the delete" if is_tombstone(found) else "nothing of it"
        return f"it is not found: its owners hold {held}{unheard}."
    versions = [f"{name_of(one.dot)} = {run.out.brief(one.value)}" for one in found.siblings]
    if len(versions) == 1:
        return f"one version: {versions[0]}{unheard}"
    return (
        f"{len(versions)} versions, none of which has seen another: {', '.join(versions)}{unheard}"
    )


def _draw(run: Invocation, events: list[NodeEvent], names: Sequence[str]) -> None:
    drawn = []
    for event in events:
        fields = {name: it for name, it in event.fields.items() if name not in ("key", "keys")}
        drawn.append(replace(event, fields=fields))
    for line in timeline_text(drawn, names).splitlines():
        run.out.line(one_line(line.encode()) if not run.out.is_terminal else line)
