"""The table and the notes of `kvctl ring --compare`."""

import sys
from collections.abc import Iterator, Sequence

from kvctl.analysis.ring_comparison import compare_schemes
from kvctl.cli.context import Invocation
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.change_request import bootstrap_request
from kvctl.schemas.cluster import RingComparisonDocument, SchemeDocument
from kvctl.terminal.display import limited_encoding
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.text.ascii_symbols import ASCII_SYMBOLS
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.ring.node_spec import RingNode

_NAMES = {"modulo": "hash mod node count", "kvctl": "kvctl (this cluster)", "ideal": "ideal"}
_BLOCKS = "▁▂▃▄▅▆▇█"
_CHART_WIDTH = 15


def show_comparison(run: Invocation, ring: PartitionedRing) -> None:
    """Print the comparison for the node that `node add` would add, in the first data center."""
    config = ring.config
    [spec] = bootstrap_request(config, dc=next(iter(config.replicas), "")).joining
    joiner = RingNode(spec.name, capacity=spec.capacity, dc=spec.dc)
    document = compare_schemes(ring.topology, joiner)
    tallest = max(row.fullest for row in document.schemes)
    bars: Columns = {"DATA PER NODE": lambda row: _draw_bars(row.loads, tallest)}
    columns: Columns = {
        "SCHEME": _format_scheme,
        **(bars if run.out.format is OutputFormat.TABLE else {}),
        ">FULLEST": lambda row: f"{row.fullest:.2f}x",
        ">EMPTIEST": lambda row: f"{row.emptiest:.2f}x",
        ">MOVED BY A JOIN": lambda row: f"{row.moved:.1%}",
    }
    if run.out.is_json:
        run.out.result(document, Table(()), document.schemes)
        return
    for sentence in _summarize(document):
        run.out.note(sentence)
    run.out.note_if_table("")
    run.out.result(document, Table.from_items(document.schemes, columns))
    for sentence in _caveats(document, config):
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


def _draw_bars(loads: Sequence[float], tallest: float) -> str:
    """Draw a bar for each node, or for evenly spaced ones if they do not all fit."""
    count = min(len(loads), _CHART_WIDTH)
    shown = [loads[index * (len(loads) - 1) // max(count - 1, 1)] for index in range(count)]
    blocks = [_BLOCKS[max(round(load / tallest * len(_BLOCKS)), 1) - 1] for load in shown]
    width = min(_CHART_WIDTH // count - 1, 2)
    bars = " ".join(block * width for block in blocks) if width else "".join(blocks)
    return bars.translate(ASCII_SYMBOLS) if limited_encoding(sys.stdout) else bars


def _summarize(document: RingComparisonDocument) -> Iterator[str]:
    modulo, one_token, *_, ours, _ = document.schemes
    joins = f"joins data center {document.dc}" if document.dc else "joins"
    yield (
        f"If a node {joins}, {ours.moved:.0%} of the data moves; "
        f"modulo hashing would move {modulo.moved:.0%}."
    )
    yield (
        f"The fullest node has {ours.fullest:.2f}x its fair share; "
        f"without virtual nodes, {one_token.fullest:.2f}x."
    )


def _caveats(document: RingComparisonDocument, config: ClusterConfig) -> Iterator[str]:
    if document.n_after != document.n:
        yield f"The join also raises the replication factor to {document.n_after}."
    if len({node.capacity for node in config.nodes} | {1.0}) > 1:
        yield "Modulo hashing ignores capacities, and a ring gives a larger node more tokens."
    if any(node.zone for node in config.nodes):
        yield "Only kvctl spreads a key's replicas over zones, even at the cost of balance."
    yield "Only the kvctl row is this cluster's; see `kvctl help modulo hashing`."
