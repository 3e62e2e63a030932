"""Cluster metrics in the OpenMetrics and Prometheus text formats.

    # TYPE kvctl_keys gauge
    # HELP kvctl_keys Estimated number of keys stored on the node.
    kvctl_keys{cluster="default",node="n1"} 1042
    ...
    # EOF

The prometheus-client package writes both formats. The older Prometheus format has the same samples,
but no units or statesets.
"""

from collections.abc import Callable, Iterator, Mapping
from enum import StrEnum
from operator import attrgetter
from typing import NamedTuple

from prometheus_client import Metric as MetricFamily
from prometheus_client import generate_latest
from prometheus_client.openmetrics import exposition as openmetrics

from kvctl.engine.reports import NODE_STATES, ClusterStatus, NodeStatus
from kvctl_node.membership.pace import LATE_LABELS
from kvctl_node.protocol.request_counts import LATENCY_BOUNDS_S, OPERATIONS, RequestCounts
from kvctl_node.protocol.status import NodeSnapshot

GAUGE = "gauge"
COUNTER = "counter"
STATESET = "stateset"


class TextFormat(StrEnum):
    """An exposition format, identified by its HTTP content type."""

    OPEN_METRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"
    PROMETHEUS = "text/plain; version=0.0.4; charset=utf-8"


Labels = tuple[tuple[str, str], ...]
"""Label names and values, excluding the `cluster` label."""


class Histogram(NamedTuple):
    """The value of a histogram for one label set."""

    buckets: dict[float, int]
    """The cumulative count for each finite upper bound."""
    observations: int
    total: float


Value = float | Histogram
MetricValues = float | Mapping[Labels, Value] | None
"""A single value, one value per label set, or None if the node does not report the metric."""
Reader = Callable[[NodeSnapshot], MetricValues]


class Metric(NamedTuple):
    """A metric definition, including the function that reads it from a node snapshot."""

    name: str
    kind: str
    help: str
    read: Reader


def _traffic_reader(field: str) -> Reader:
    """Return a reader that reports a `TrafficSnapshot` field for each of the two sockets.

    A field that holds a dictionary also gets a `reason` label.
    """

    def read(node: NodeSnapshot) -> MetricValues:
        values: dict[Labels, float] = {}
        for socket in ("peers", "clients"):
            label = ("socket", socket)
            count = getattr(getattr(node.transport, socket), field)
            if isinstance(count, int):
                values[(label,)] = count
            else:
                values |= {(label, ("reason", reason)): count[reason] for reason in sorted(count)}
        return values

    return read


def _counts_by_operation(node: NodeSnapshot) -> dict[str, RequestCounts]:
    """Return the counts of every operation, or of none if the snapshot has no counts.

    Unused operations are included, because `rate` misses the first increase of a new series.
    """
    if node.requests is None:
        return {}
    return dict.fromkeys(OPERATIONS, RequestCounts()) | node.requests


def _requests(node: NodeSnapshot) -> MetricValues:
    return {
        (("operation", operation), ("outcome", outcome)): getattr(counts, outcome)
        for operation, counts in _counts_by_operation(node).items()
        for outcome in ("ok", "rejected", "unknown")
    }


def _request_durations(node: NodeSnapshot) -> MetricValues:
    """Return the latency histograms, with every other bound (1, 2, 5) to limit the series."""
    histograms: dict[Labels, Value] = {}
    for operation, counts in _counts_by_operation(node).items():
        buckets = {
            LATENCY_BOUNDS_S[index]: sum(counts.latency_buckets[: index + 1])
            for index in range(0, len(LATENCY_BOUNDS_S), 2)
        }
        labels = (("operation", operation),)
        histograms[labels] = Histogram(buckets, counts.ok, counts.latency_sum_s)
    return histograms


def _accepts_writes(node: NodeSnapshot) -> MetricValues:
    """Return whether the node's storage accepts writes, and the node serves requests at all."""
    return node.accepts_writes and not (node.blocked or node.screening or node.clock_disputed)


def _peer_reachability(node: NodeSnapshot) -> MetricValues:
    return {(("peer", name),): peer.reachable for name, peer in sorted(node.peers.items())}


def _peer_lateness(node: NodeSnapshot) -> MetricValues:
    peers = sorted(node.peers.items())
    return {(("peer", name),): peer.pace in LATE_LABELS for name, peer in peers if peer.pace}


def _peer_round_trips(node: NodeSnapshot) -> MetricValues:
    return {
        (("peer", name),): peer.round_trip_ms / 1000
        for name, peer in sorted(node.peers.items())
        if peer.round_trip_ms is not None
    }


def _commit_duration(node: NodeSnapshot) -> MetricValues:
    return None if node.commit_ms is None else node.commit_ms / 1000


def _bytes_sent_by_peer(node: NodeSnapshot) -> MetricValues:
    links = node.transport.links
    return {(("peer", name),): link.sent_bytes for name, link in sorted(links.items())}


_TABLE = """
requests                 counter Client request attempts answered, by operation and outcome.
request_duration_seconds histogram Latency of successful client requests, by operation.
keys                     gauge   Estimated number of keys stored on the node.
hints                    gauge   Number of hints pending delivery to other nodes.
conflicts                gauge   Number of keys with siblings.
requests_in_flight       gauge   Number of requests that the node is currently coordinating.
generation               gauge   Number of times the node has started.
accepts_writes           gauge   Whether the node accepts writes (1) or not (0).
peer_reachable           gauge   Whether the node can reach the peer (1) or not (0).
peer_late                gauge   Whether the node finds the reachable peer late (1) or not (0).
peer_round_trip_seconds  gauge   Typical round trip to the peer, or its commit duration if longer.
commit_seconds           gauge   Duration of the shorter of the node's last two commits.
memtable_keys            gauge   Number of keys in the memtable.
memtable_bytes           gauge   Size of the memtable in bytes.
frozen_memtables         gauge   Number of memtables waiting to be flushed.
commit_log_bytes         gauge   Size of the commit log in bytes.
sstables                 gauge   Number of live SSTables.
sstable_bytes            gauge   Total size of all SSTables in bytes.
row_cache_hits           counter Lookups answered by the row cache, without reading an SSTable.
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
"""The name (without the `kvctl_` prefix), type and help text of each node metric."""
_SOURCES: dict[str, str | Reader] = {
    "requests": _requests,
    "request_duration_seconds": _request_durations,
    "requests_in_flight": "in_flight",
    "accepts_writes": _accepts_writes,
    "peer_reachable": _peer_reachability,
    "peer_late": _peer_lateness,
    "peer_round_trip_seconds": _peer_round_trips,
    "commit_seconds": _commit_duration,
    "commit_log_bytes": "storage.log_bytes",
    "uptime_seconds": "uptime_s",
    "cpu_seconds": "cpu_s",
    "resident_bytes": "rss_bytes",
    "messages_received": _traffic_reader("messages_in"),
    "messages_sent": _traffic_reader("messages_out"),
    "frames_received": _traffic_reader("frames_in"),
    "frames_sent": _traffic_reader("frames_out"),
    "received_bytes": _traffic_reader("bytes_in"),
    "sent_bytes": _traffic_reader("bytes_out"),
    "link_sent_bytes": _bytes_sent_by_peer,
    "messages_dropped": _traffic_reader("dropped"),
    "frames_malformed": _traffic_reader("malformed"),
    "handshakes_refused": "transport.handshakes_refused",
}
"""The attribute path or reader for each metric that is not named after a snapshot field."""


def _make_metric(name: str, kind: str, help_text: str) -> Metric:
    field = name if name in NodeSnapshot.__struct_fields__ else f"storage.{name}"
    read = _SOURCES.get(name, field)
    return Metric(
        f"kvctl_{name}", kind, help_text, attrgetter(read) if isinstance(read, str) else read
    )


NODE_METRICS = tuple(_make_metric(*line.split(maxsplit=2)) for line in _TABLE.strip().splitlines())
CLUSTER_METRICS = {
    "kvctl_node_state": (STATESET, "Current state of the node."),
    "kvctl_node_late": (GAUGE, "Whether most peers find the node late, or its commits are slow."),
    "kvctl_node_share_ratio": (GAUGE, "Fraction of all range replicas assigned to the node."),
    "kvctl_quorum": (GAUGE, "Replication factor (N), read quorum (R) and write quorum (W)."),
}
"""The type and help text of each metric that does not come from a node snapshot."""


def format_metrics(status: ClusterStatus, text_format: TextFormat = TextFormat.OPEN_METRICS) -> str:
    """Return all metrics of a cluster as text, with the `# EOF` marker if the format needs it."""
    families = []
    for name, kind, help_text, samples in _metric_families(status):
        family = MetricFamily(name, help_text, kind, "ratio" if name.endswith("_ratio") else "")
        for labels, value in samples:
            _add_samples(family, {"cluster": status.cluster, **dict(labels)}, value)
        families.append(family)
    is_open_metrics = text_format is TextFormat.OPEN_METRICS
    encode = openmetrics.generate_latest if is_open_metrics else generate_latest
    return encode(_Families(families)).decode()


class _Families(NamedTuple):
    """A collector that returns fixed metrics."""

    families: list[MetricFamily]

    def collect(self) -> list[MetricFamily]:
        return self.families


def _metric_families(
    status: ClusterStatus,
) -> Iterator[tuple[str, str, str, list[tuple[Labels, Value]]]]:
    """Yield the name, type, help text and samples of each metric that has samples."""
    quorum = status.quorum
    nodes: list[tuple[Labels, NodeStatus]] = [((("node", node.id),), node) for node in status.nodes]
    snapshots = (node.snapshot for node in status.nodes if node.snapshot)
    measured = {name for node in snapshots for name, peer in node.peers.items() if peer.pace}
    cluster_samples: dict[str, list[tuple[Labels, Value]]] = {
        "kvctl_node_state": [
            ((*node_labels, ("kvctl_node_state", state)), node.state == state)
            for node_labels, node in nodes
            for state in NODE_STATES
        ],
        "kvctl_node_late": [
            (node_labels, bool(node.pace))
            for node_labels, node in nodes
            if node.pace or node.id in measured
        ],
        "kvctl_node_share_ratio": [(node_labels, node.share) for node_labels, node in nodes],
        "kvctl_quorum": [
            ((("parameter", letter),), value)
            for letter, value in (("n", quorum.n), ("r", quorum.r), ("w", quorum.w))
        ],
    }
    for name, (kind, help_text) in CLUSTER_METRICS.items():
        yield name, kind, help_text, cluster_samples[name]
    for metric in NODE_METRICS:
        samples: list[tuple[Labels, Value]] = []
        for node_labels, node in nodes:
            reading = None if node.snapshot is None else metric.read(node.snapshot)
            if reading is None:
                continue
            values = reading if isinstance(reading, Mapping) else {(): reading}
            samples += [((*node_labels, *labels), value) for labels, value in values.items()]
        if samples:
            yield metric.name, metric.kind, metric.help, samples


def _add_samples(family: MetricFamily, labels: dict[str, str], value: Value) -> None:
    name = family.name
    if not isinstance(value, Histogram):
        family.add_sample(f"{name}_total" if family.type == COUNTER else name, labels, value)
        return
    for bound, count in (*value.buckets.items(), ("+Inf", value.observations)):
        family.add_sample(f"{name}_bucket", {**labels, "le": str(bound)}, count)
    family.add_sample(f"{name}_count", labels, value.observations)
    family.add_sample(f"{name}_sum", labels, value.total)
