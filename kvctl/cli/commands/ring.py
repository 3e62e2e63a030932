"""`kvctl ring` and `where`: show ring ownership and the preference list of a key.

The ring is fetched from a running node, since only the nodes know the current epoch. If no node is
running, the ring is computed from the configuration in the same way that the nodes compute it.
"""

from __future__ import annotations

from typing import Annotated

from kvctl.cli.context import Invocation, command
from kvctl.cli.options import Explain, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.render.explain import explain_placement, explain_ring
from kvctl.client.request_builder import check_key
from kvctl.cluster.monitoring.ownership import placement_document, ring_document
from kvctl.cluster.node_selectors import check_names, expand_selectors, nodes_by_dc
from kvctl.errors import ClusterUnreachableError
from kvctl.schemas.cluster import PlaceDocument, SlotDocument
from kvctl.terminal.output import Columns, OutputFormat, Table, escape_line
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.admin_messages import GOSSIP, NoArguments
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.initial import initial_topology


@command("ring")
def ring(run: Invocation, *, explain: Explain = False) -> None:
    """Show each node's share of the token ring.

    REPLICAS is the number of token ranges that a node stores, and FIRST is the number for which it
    heads the preference list. SHARE is the node's fraction of all replicas, and TARGET is the
    fraction it should have given its capacity.

    Examples:
      kvctl ring
      kvctl ring --explain            explain how ranges are assigned to nodes
      kvctl ring -o json | jq '.owners[].share'
    """
    config, partition_map, _ = _current_ring(run)
    document = ring_document(config, partition_map)
    columns: Columns = {
        "NODE": "node",
        **({"DC": "dc"} if config.replicas else {}),
        ">REPLICAS": "replicas",
        ">FIRST": "primaries",
        ">SHARE": lambda owner: f"{owner.share:.2%}",
        ">TARGET": lambda owner: f"{owner.target:.2%}",
    }
    title = f"epoch {document.epoch}, {document.partitions} token ranges, N={partition_map.n}"
    if config.replicas:
        title += f" ({', '.join(f'{dc}: {n}' for dc, n in config.replicas.items())})"
    run.out.result(document, Table.from_items(document.owners, columns, title), document.owners)
    if explain:
        run.out.explain(explain_ring(document, partition_map.n))


@command("where")
def where(
    run: Invocation,
    keys: Annotated[list[bytes], "KEY", "Keys to locate; they do not have to exist."],
    *,
    without: Annotated[Names, "NODE,...", "Nodes to treat as unreachable.", known_nodes] = (),
    explain: Explain = False,
) -> None:
    """Show the replicas and fallback nodes for a key.

    Examples:
      kvctl where user:1                    primary replicas, then fallback nodes
      kvctl where user:1 --explain          explain the placement step by step
      kvctl where user:1 --without n2,n3    placement if n2 and n3 were down
    """
    for key in keys:
        check_key(key, run.open_cluster()[1].limits.key_bytes_max)
    config, partition_map, is_served = _current_ring(run)
    unreachable = expand_selectors(nodes_by_dc(config), without)
    check_names(partition_map.members, unreachable)
    dc_by_node = config.centers
    placements = [placement_document(partition_map, key, dc_by_node, unreachable) for key in keys]
    is_table = run.out.format is OutputFormat.TABLE
    columns: Columns = {
        "KEY": lambda placement: escape_line(placement.key.encode()),
        ">RANGE": "partition",
        "REPLICAS": _format_replicas,
        "FALLBACKS": lambda placement: ",".join(placement.fallbacks),
    }
    if unreachable:
        separator = ", " if is_table else ","
        title = f"WITHOUT {','.join(unreachable)}"
        columns = {
            **columns,
            title: lambda placement: separator.join(map(_format_slot, placement.slots)),
        }
    if run.out.is_json:
        for placement in placements:
            run.out.json_line(placement)
    else:
        run.out.result(placements[0], Table.from_items(placements, columns))
    if is_served and is_table and not run.out.quiet:
        _note_unreachable(
            run, {replica for placement in placements for replica in placement.primaries}
        )
    if explain:
        level = config.level if dc_by_node else ""
        for key in keys:
            run.out.explain(explain_placement(partition_map, key, config.quorum, level))


def _note_unreachable(run: Invocation, replicas: set[str]) -> None:
    """Note which replicas are not responding. The ring lists them regardless of liveness."""
    with run.cluster().admin_client() as nodes:
        unreachable = sorted(
            replicas.intersection(nodes.unresponsive(nodes.query_all(GOSSIP, NoArguments())))
        )
    if unreachable:
        command = f"kvctl where KEY --without {','.join(unreachable)}"
        run.out.note_if_table(
            f"no response from {', '.join(unreachable)}; run `{command}` to see the fallback nodes"
        )


def _format_replicas(placement: PlaceDocument) -> str:
    if not placement.dcs:
        return ",".join(placement.primaries)
    return " ".join(f"{dc}:{','.join(names)}" for dc, names in placement.dcs.items())


def _format_slot(slot: SlotDocument) -> str:
    if slot.node == slot.primary:
        return slot.primary
    return f"{slot.node or 'nobody'} (for {slot.primary})"


def _current_ring(run: Invocation) -> tuple[ClusterConfig, PartitionMap, bool]:
    """Return the configuration, the ring, and whether the ring came from a running node."""
    config = run.open_cluster()[1]
    try:
        with run.connect() as client:
            return config, client.describe().ring, True
    except (ClusterUnreachableError, UnavailableError):
        if config.members_changed:
            raise  # After a membership change, only the nodes know the ring.
        run.out.note("no nodes are responding; the ring was computed from the configuration")
    return config, initial_topology(config).ring, False
