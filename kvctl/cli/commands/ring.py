"""`kvctl ring`: show each node's share of the token ring."""

from collections.abc import Iterator
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain, Keyspace, check_mutually_exclusive
from kvctl.cli.registration import command, validates
from kvctl.cli.render.capacity_limits import describe_capacity_limits
from kvctl.cli.render.ring_comparison import show_comparison
from kvctl.cli.render.ring_notes import current_ring, warn_of_unavailable_keyspaces
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.schemas.cluster import RingDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.node_names import natural_order
from kvctl.text.plural import pluralize


@command("ring", needs=Engine)
def ring(
    run: Invocation,
    *,
    keyspace: Keyspace = None,
    explain: Explain = False,
    compare: Annotated[
        bool,
        "Compare this ring's balance, and the data that moves when a node joins, with modulo "
        "hashing and with a classic ring of random tokens.",
        BuiltinOnly("explanations and dry runs"),
    ] = False,
) -> None:
    """Show each node's share of the token ring.

    REPLICAS is the number of token ranges that a node stores, and FIRST is the number of ranges
    for which the node is first in the preference list. SHARE is the node's fraction of all
    replicas, and TARGET is the fraction that it should have, based on its capacity.

    Examples:
      kvctl ring
      kvctl ring --explain            explain how ranges are assigned to nodes
      kvctl ring --compare            see why kvctl does not use modulo hashing
      kvctl ring -o json | jq '.owners[].share'
    """
    run.engine.inspect_keyspace(keyspace)
    snapshot = current_ring(run)
    if compare:
        assert isinstance(snapshot, PartitionedRing)
        show_comparison(run, snapshot)
        return
    config, document, n = snapshot.config, snapshot.ownership(), snapshot.replication_factor
    columns: Columns = {
        "NODE": "node",
        **({"DC": "dc"} if config.replicas else {}),
        ">REPLICAS": "replicas",
        ">FIRST": "primaries",
        ">SHARE": lambda owner: f"{owner.share:.2%}",
        ">TARGET": lambda owner: f"{owner.target:.2%}",
    }
    title = f"{pluralize(document.partitions, 'token range')}, N={n}"
    if document.epoch is not None:
        title = f"epoch {document.epoch}, {title}"
    if document.keyspace:
        title = f"keyspace {document.keyspace}, {title}"
    if config.replicas:
        title += f" ({', '.join(f'{dc}: {n}' for dc, n in config.replicas.items())})"
    dcs = config.centers
    rows = sorted(document.owners, key=lambda row: (dcs.get(row.node, ""), natural_order(row.node)))
    if explain:
        run.out.explain([summarize_ring(document)])
    run.out.result(document, Table.from_items(rows, columns, title), document.owners)
    warn_of_unavailable_keyspaces(run)
    if explain:
        assert isinstance(snapshot, PartitionedRing)
        run.out.explain(_explain(snapshot))


def summarize_ring(document: RingDocument) -> str:
    """Say how much the nodes store, and how close that is to their targets."""
    shares = [owner.share for owner in document.owners]
    extent = " to ".join(dict.fromkeys(f"{share:.2%}" for share in (min(shares), max(shares))))
    text = f"Each node owns {extent} of the data"
    fullest = max(document.owners, key=lambda owner: owner.share - owner.target)
    if f"{fullest.share:.2%}" == f"{fullest.target:.2%}":
        return f"{text}, and none is above its target."
    excess = 100 * (fullest.share - fullest.target)
    return f"{text}, at most {excess:.2f} percentage points above its target ({fullest.node})."


def _explain(snapshot: PartitionedRing) -> Iterator[str]:
    yield from (f"{limit}." for limit in describe_capacity_limits(snapshot.config))
    if snapshot.active.moving:
        yield "Some ranges are still moving; see `kvctl node changes`."
    yield "A node gets replicas of token ranges (virtual nodes) according to its capacity."
    yield "It normally coordinates the puts and deletes of the ranges in which it is FIRST."
    yield "See `kvctl help consistent hashing`."


@validates(ring)
def _validate(explain: bool, compare: bool) -> None:
    check_mutually_exclusive(explain=explain, compare=compare)
