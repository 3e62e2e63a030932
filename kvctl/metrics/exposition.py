"""The facts about a cluster as text for Prometheus: OpenMetrics, or the format before it.

    # TYPE kvctl_keys gauge
    # HELP kvctl_keys Estimated number of keys stored on the node.
    kvctl_keys{cluster="default",node="n1"} 1042
    ...
    # EOF

All samples of one metric stand together, a counter's end in `_total`, names carry their unit last.
The older format has the same samples. But it knows no units and no statesets, a counter is declared
with its `_total`, and its readers refuse a whole text for a type that they don't know. Sources: the
OpenMetrics 1.0 specification, and Prometheus's "Exposition formats", version 0.0.4.

The package prometheus-client writes these formats, too. Importing it takes 0.19 s of processor time
(measured: twice as long as starting Python), at every scrape. Only the last 60 lines of this file
would go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import StrEnum
from operator import attrgetter
from typing import NamedTuple

from kvctl.cluster.monitoring.models import NODE_STATES, ClusterStatus, NodeStatus
from kvctl_node.protocol.status import NodeSnapshot

GAUGE = "gauge"
COUNTER = "counter"
STATESET = "stateset"


class TextFormat(StrEnum):
    """The formats, as HTTP names their content."""

    OPEN_METRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"
    PROMETHEUS = "text/plain; version=0.0.4; charset=utf-8"


Labels = tuple[tuple[str, str], ...]
"""Names and values, besides the cluster's."""
Figures = float | Mapping[Labels, float]
"""One number, or one for each set of labels."""
Reader = Callable[[NodeSnapshot], Figures]


class Metric(NamedTuple):
    """A metric, and how it is read from a node's snapshot."""

    name: str
    kind: str
    help: str
    read: Reader


def _traffic(field: str) -> Reader:
    """A field of `TrafficSnapshot` for both sockets; if it is a dictionary, by reason as well."""

    def read(node: NodeSnapshot) -> Figures:
        figures: dict[Labels, float] = {}
        for socket in ("peers", "clients"):
            label = ("socket", socket)
            found = getattr(getattr(node.transport, socket), field)
            if isinstance(found, int):
                figures[(label,)] = found
            else:
                figures |= {(label, ("reason", why)): found[why] for why in sorted(found)}
        return figures

    return read


def _peers(node: NodeSnapshot) -> Figures:
    return {(("peer", name),): seen.reachable for name, seen in sorted(node.peers.items())}


def _sent_to_peers(node: NodeSnapshot) -> Figures:
    links = node.transport.links
    return {(("peer", name),): link.sent_bytes for name, link in sorted(links.items())}


_TABLE = """
keys                     gauge   Estimated number of keys stored on the node.
hints                    gauge   Number of hints pending delivery to other nodes.
conflicts                gauge   Number of keys with siblings.
requests_in_flight       gauge   Number of requests that the node is currently coordinating.
generation               gauge   Number of times the node has started.
accepts_writes           gauge   Whether the node accepts writes (1) or not (0).
peer_reachable           gauge   Whether the node can reach the peer (1) or not (0).
memtable_keys            gauge   Number of keys in the memtable.
memtable_bytes           gauge   Size of the memtable in bytes.
frozen_memtables         gauge   Number of memtables waiting to be flushed.
commit_log_bytes         gauge   Size of the commit log in bytes.
sstables                 gauge   Number of live SSTables.
sstable_bytes            gauge   Total size of all SSTables in bytes.
bloom_negatives          counter SSTable reads avoided by a Bloom filter.
bloom_hits               counter SSTable reads that passed the Bloom filter and found the key.
bloom_false_positives    counter SSTable reads that passed the Bloom filter but found no key.
flushes                  counter Memtable flushes completed.
compactions              counter Compactions completed.
compaction_due           gauge   Whether a compaction is running or waiting for an idle period.
corrupt_records          counter Records that failed checksum verification.
unproven_partitions      gauge   Token ranges being rebuilt, which do not count toward read quorums.
doubted_copies           gauge   Records rewritten after corruption and not yet verified by repair.
forgotten_copies_dropped counter Deleted records dropped from a stale disk after tombstone GC.
stale_requests           counter Peer requests discarded because their deadline had passed.
uptime_seconds           gauge   Time since the node started, in seconds.
cpu_seconds              counter CPU time used by the node, in seconds.
resident_bytes           gauge   Resident memory of the node in bytes.
huge_page_bytes          gauge   Heap memory in huge pages. Always 0 since version 0.3.0.
turns                    counter Event loop iterations.
messages_received        counter Messages received, by socket.
messages_sent            counter Messages sent, by socket. Replies to a client may share a message.
frames_received          counter Frames received, by socket.
frames_sent              counter Frames sent, by socket.
received_bytes           counter Frame bytes received, by socket.
sent_bytes               counter Frame bytes sent, by socket.
link_sent_bytes          counter Bytes sent, by peer.
messages_dropped         counter Outgoing messages dropped, by reason.
frames_malformed         counter Malformed frames discarded, by reason.
handshakes_refused       counter Connections rejected for lack of an authorized key.
"""
"""Name, kind and meaning of each metric; `kvctl_` is before all names."""
_READ_FROM: dict[str, str | Reader] = {
    "requests_in_flight": "in_flight",
    "peer_reachable": _peers,
    "commit_log_bytes": "storage.log_bytes",
    "uptime_seconds": "uptime_s",
    "cpu_seconds": "cpu_s",
    "resident_bytes": "rss_bytes",
    "messages_received": _traffic("messages_in"),
    "messages_sent": _traffic("messages_out"),
    "frames_received": _traffic("frames_in"),
    "frames_sent": _traffic("frames_out"),
    "received_bytes": _traffic("bytes_in"),
    "sent_bytes": _traffic("bytes_out"),
    "link_sent_bytes": _sent_to_peers,
    "messages_dropped": _traffic("dropped"),
    "frames_malformed": _traffic("malformed"),
    "handshakes_refused": "transport.handshakes_refused",
}
"""Metric → what it is read from, if that is no field of its name."""


def _metric(name: str, kind: str, about: str) -> Metric:
    field = name if name in NodeSnapshot.__struct_fields__ else f"storage.{name}"
    read = _READ_FROM.get(name, field)
    return Metric(f"kvctl_{name}", kind, about, attrgetter(read) if isinstance(read, str) else read)


NODE_METRICS = tuple(_metric(*line.split(maxsplit=2)) for line in _TABLE.strip().splitlines())
CLUSTER_METRICS = {
    "kvctl_node_state": (STATESET, "Current state of the node."),
    "kvctl_node_share_ratio": (GAUGE, "Fraction of all range replicas assigned to the node."),
    "kvctl_quorum": (GAUGE, "Replication factor (N), read quorum (R) and write quorum (W)."),
}
"""Name → kind and meaning of what does not come from a node's snapshot."""


def exposition(status: ClusterStatus, form: TextFormat = TextFormat.OPEN_METRICS) -> str:
    """The whole text, the end mark included if the format has one."""
    is_open = form is TextFormat.OPEN_METRICS
    lines: list[str] = []
    for name, kind, about, samples in _metrics(status):
        sampled = f"{name}_total" if kind == COUNTER else name
        if is_open:
            unit = [f"# UNIT {name} ratio"] if name.endswith("_ratio") else []
            lines += [f"# TYPE {name} {kind}", *unit, f"# HELP {name} {about}"]
        else:
            known = GAUGE if kind == STATESET else kind
            lines += [f"# HELP {sampled} {about}", f"# TYPE {sampled} {known}"]
        for labels, value in samples:
            pairs = (("cluster", status.cluster), *labels)
            text = ",".join(f'{label}="{_escape(one)}"' for label, one in pairs)
            lines.append(f"{sampled}{{{text}}} {_number(value)}")
    return "\n".join([*lines, *["# EOF"] * is_open]) + "\n"


def _metrics(status: ClusterStatus) -> Iterator[tuple[str, str, str, list[tuple[Labels, float]]]]:
    """Name, kind, meaning and samples of all metrics that have some."""
    quorum = status.quorum
    nodes: list[tuple[Labels, NodeStatus]] = [((("node", one.id),), one) for one in status.nodes]
    of_cluster: dict[str, list[tuple[Labels, float]]] = {
        "kvctl_node_state": [
            ((*place, ("kvctl_node_state", state)), node.state == state)
            for place, node in nodes
            for state in NODE_STATES
        ],
        "kvctl_node_share_ratio": [(place, node.share) for place, node in nodes],
        "kvctl_quorum": [
            ((("parameter", letter),), value)
            for letter, value in (("n", quorum.n), ("r", quorum.r), ("w", quorum.w))
        ],
    }
    for name, (kind, about) in CLUSTER_METRICS.items():
        yield name, kind, about, of_cluster[name]
    for metric in NODE_METRICS:
        samples: list[tuple[Labels, float]] = []
        for place, node in nodes:
            found = {} if node.snapshot is None else metric.read(node.snapshot)
            figures = found if isinstance(found, Mapping) else {(): found}
            samples += [((*place, *labels), value) for labels, value in figures.items()]
        if samples:
            yield metric.name, metric.kind, metric.help, samples


def _escape(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


def _number(value: float) -> str:
    return str(int(value)) if value == int(value) else repr(value)
