"""`kvctl where`: show the preference list of a key."""

import sys
from collections.abc import Callable, Iterable, Sequence
from typing import Annotated

from kvctl.analysis.diagrams.range_strip import DYNAMO_NOTE
from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain, Keyspace, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command
from kvctl.cli.render.placement import STRIP_WIDTH_MAX, explain_placement, summarize_placement
from kvctl.cli.render.ring_notes import current_ring, warn_of_unavailable_keyspaces
from kvctl.client.arguments import check_key
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.engine.node_selectors import expand_selectors, node_groups
from kvctl.engine.protocols import Ring
from kvctl.schemas.cluster import PlaceDocument, SlotDocument
from kvctl.terminal.display import terminal_width
from kvctl.terminal.output import OutputFormat, Table, escape_line
from kvctl.text.node_names import sort_names
from kvctl_node.advice import Advice


@command("where", needs=Engine)
def where(
    run: Invocation,
    keys: Annotated[list[bytes], "KEY", "Keys to locate; they do not have to exist."],
    *,
    without: Annotated[Names, "NODE,...", "Nodes to treat as unreachable.", known_nodes] = (),
    keyspace: Keyspace = None,
    table: Annotated[
        str | None,
        "TABLE",
        "Cassandra table whose partition keys these are. Separate the columns of a composite key "
        "with colons.",
        Capability.KEYSPACES,
    ] = None,
    explain: Explain = False,
) -> None:
    """Show the replicas and fallback nodes for a key.

    While a membership change moves the key's range, REPLICAS are the ones that serve reads. The
    table's MOVING column and the JSON field `moving` name the incoming and outgoing replicas; plain
    output omits them. A node that is joining or leaving is never a fallback node.

    Examples:
      kvctl where user:1                    primary replicas, then fallback nodes
      kvctl where user:1 --explain          draw the key's place on the ring
      kvctl where user:1 --without n2,n3    placement if n2 and n3 were down
    """
    run.engine.inspect_keyspace(keyspace, table)
    config = run.engine.config
    for key in keys:
        check_key(key, config.limits.key_bytes_max)
    snapshot = current_ring(run)
    unreachable = expand_selectors(node_groups(config), without)
    placements = [snapshot.locate(key, unreachable) for key in keys]
    is_table = run.out.format is OutputFormat.TABLE
    columns: dict[str, str | Callable[[PlaceDocument], object]] = {
        "KEY": lambda placement: escape_line(placement.key.encode()),
        ">RANGE": "partition",
        "REPLICAS": _format_replicas,
        "FALLBACKS": lambda placement: ",".join(placement.fallbacks),
    }
    has_fallbacks = Capability.QUORUM_MODES in run.engine.capabilities
    if is_table and not has_fallbacks:
        del columns["FALLBACKS"]
    if is_table and any(placement.moving for placement in placements):
        columns["MOVING"] = _format_move
    if unreachable:
        separator = ", " if is_table else ","
        title = f"WITHOUT {','.join(unreachable)}"
        columns = {
            **columns,
            title: lambda placement: separator.join(map(_format_slot, placement.slots or ())),
        }
    if explain:
        run.out.explain(map(summarize_placement, placements))
    if run.out.is_json:
        for placement in placements:
            run.out.json_line(placement)
    else:
        title = f"keyspace {placements[0].keyspace}" if placements[0].keyspace else ""
        run.out.result(placements[0], Table.from_items(placements, columns, title))
    warn_of_unavailable_keyspaces(run)
    if has_fallbacks and unreachable:
        _note_unused_fallbacks(run, placements)
    if has_fallbacks and snapshot.is_live and is_table and not run.out.quiet:
        _note_unreachable(run, placements, responding=run.engine.gossip())
    if explain:
        _explain_placements(run, snapshot, keys)


def _explain_placements(run: Invocation, snapshot: Ring, keys: Sequence[bytes]) -> None:
    assert isinstance(snapshot, PartitionedRing)
    config = run.engine.config
    level = config.level if config.centers else ""
    for key in keys:
        is_linearizable = key.decode().startswith(config.linearizable)
        sentences = explain_placement(
            snapshot.active,
            key,
            config.quorum,
            level,
            is_linearizable=is_linearizable,
            dcs=config.centers,
            width=terminal_width(sys.stderr) or STRIP_WIDTH_MAX,
        )
        run.out.explain(sentences)
    run.out.explain([DYNAMO_NOTE, "See `kvctl help consistent hashing`."])


def _note_unused_fallbacks(run: Invocation, placements: Sequence[PlaceDocument]) -> None:
    """Note if requests would not use the fallback nodes that `--without` shows."""
    config = run.engine.config
    if any(placement.key.startswith(config.linearizable) for placement in placements):
        run.out.note_if_table("linearizable keys never use fallback nodes")
    if config.quorum.mode == "strict":
        run.out.note_if_table(
            "the quorum mode is strict, so only a request with `--mode sloppy` uses fallback nodes"
        )


def _note_unreachable(
    run: Invocation, placements: Sequence[PlaceDocument], responding: Iterable[str]
) -> None:
    """Note which listed nodes are not responding. The ring lists them regardless of liveness."""
    silent = set(run.engine.config.names).difference(responding)
    if any(silent.intersection(placement.primaries) for placement in placements):
        # List every silent node, not only the replicas, because none can act as a fallback node.
        names = sort_names(silent)
        command = ("where", "KEY", "--without", ",".join(names))
        run.out.note_if_table(
            Advice(
                "no response from {names}; run {} to see the fallback nodes",
                command,
                names=", ".join(names),
            )
        )


def _format_replicas(placement: PlaceDocument) -> str:
    if not placement.dcs:
        return ",".join(placement.primaries)
    return " ".join(f"{dc}:{','.join(names)}" for dc, names in placement.dcs.items())


def _format_move(placement: PlaceDocument) -> str:
    """Return a text such as `n5 incoming, n2 outgoing`, or `-` if the range is not moving."""
    move = placement.moving
    if not move:
        return "-"
    incoming = [f"{node} incoming" for node in move.new if node not in move.old]
    outgoing = [f"{node} outgoing" for node in move.old if node not in move.new]
    return ", ".join(incoming + outgoing)


def _format_slot(slot: SlotDocument) -> str:
    if slot.node == slot.primary:
        return slot.primary
    return f"{slot.node or 'nobody'} (for {slot.primary})"
