"""The table and the notes of `kvctl ring --compare`."""

from collections.abc import Iterator

from kvctl.analysis.ring_comparison import compare_schemes
from kvctl.cli.context import Invocation
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.change_request import bootstrap_request
from kvctl.schemas.cluster import RingComparisonDocument, SchemeDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.ring.node_spec import RingNode

_NAMES = {"modulo": "hash mod N", "kvctl": "kvctl (this cluster)", "ideal": "ideal"}


def show_comparison(run: Invocation, ring: PartitionedRing) -> None:
    """Print the comparison for the node that `node add` would add, in the first data center."""
    config = ring.config
    [spec] = bootstrap_request(config, dc=next(iter(config.replicas), "")).joining
    joiner = RingNode(spec.name, capacity=spec.capacity, dc=spec.dc)
    document = compare_schemes(ring.topology, joiner)
    columns: Columns = {
        "SCHEME": _format_scheme,
        ">FULLEST": lambda row: f"{row.fullest:.2f}x",
        ">EMPTIEST": lambda row: f"{row.emptiest:.2f}x",
        ">MOVED BY A JOIN": lambda row: f"{row.moved:.1%}",
    }
    title = f"{pluralize(document.nodes, 'node')}, {pluralize(document.n, 'replica')} of each key"
    run.out.result(document, Table.from_items(document.schemes, columns, title), document.schemes)
    if run.out.is_json:
        return
    for sentence in _explain(document, config):
        run.out.note(sentence)
    if document.nodes == document.n:
        run.out.note(
            Advice(
                "hint: every node has every key, so the schemes hardly differ; run {} first",
                ("node", "add", "--count", "2", *(("--dc", spec.dc) if spec.dc else ())),
            )
        )


def _format_scheme(row: SchemeDocument) -> str:
    if row.tokens is None:
        return _NAMES[row.scheme]
    return f"ring, {pluralize(row.tokens, 'token')} per node"


def _explain(document: RingComparisonDocument, config: ClusterConfig) -> Iterator[str]:
    yield "FULLEST and EMPTIEST are a node's data, relative to the fair share for its capacity."
    joins = f"joins data center {document.dc}" if document.dc else "joins"
    yield f"MOVED is the share of all key copies that move when a node of capacity 1 {joins}."
    if document.n_after != document.n:
        yield f"In a small cluster, that also raises the replication factor to {document.n_after}."
    yield (
        "Only the kvctl row is this cluster's; the others are calculations. Hash mod N divides by "
        "the number of nodes. The rings walk clockwise, and are averages over random tokens."
    )
    if len({node.capacity for node in config.nodes} | {1.0}) > 1:
        yield "Hash mod N ignores capacities, and a ring gives a larger node more tokens."
    if any(node.zone for node in config.nodes):
        yield "Only kvctl spreads a key's replicas over zones, even at the cost of balance."
