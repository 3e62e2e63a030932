"""The JSON document for a run: each node's data and liveness view, and the in-flight messages."""

from kvctl.extensions.lab.steps.record_text import format_bytes, format_version
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl.schemas.lab import LabCopy, LabDocument, LabMessage, LabNode, LabStep
from kvctl_node.causality.causal_context import fold_version
from kvctl_node.causality.crdt import elements_of
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.register import is_proposal, to_proposal


def run_document(run: Run) -> LabDocument:
    """Return the complete state of a run as a document."""
    cluster = run.cluster
    return LabDocument(
        cluster=run.settings.line,
        time_ms=round(run.cluster.time_s * 1000),
        steps=[LabStep(step.line, step.summary) for step in run.history],
        nodes=[node_state(cluster, cluster.hosts[name]) for name in cluster.config.names],
        messages=message_documents(run),
    )


def message_documents(run: Run) -> list[LabMessage]:
    """Return a document for each in-flight message."""
    return [
        LabMessage(
            flight.sender,
            flight.receiver,
            flight.label.kind.word,
            flight.label.key,
            flight.label.text,
            name,
        )
        for name, flight in run.cluster.in_flight.with_selectors()
    ]


def node_state(cluster: SteppedCluster, host: Host) -> LabNode:
    """Return a node's stored data and, if the node is running, its liveness view."""
    liveness: dict[str, str] = {}
    if host.node is not None:
        peers = host.node.liveness_view(cluster.host_time(host))
        liveness = {name: peer.state for name, peer in sorted(peers.items()) if name != host.name}
    hints: dict[str, list[str]] = {}
    for key, targets in sorted(host.storage.hints.by_key().items()):
        for target in sorted(targets):
            hints.setdefault(target, []).append(format_bytes(key))
    records = {
        format_bytes(key): record_document(host, partition, key)
        for partition, key in host.storage.committed_positions()
    }
    return LabNode(
        name=host.name,
        state="down" if host.node is None else "up",
        beliefs=liveness,
        hints=hints,
        copies=dict(sorted(records.items())),
    )


def record_document(host: Host, partition: int, key: bytes) -> LabCopy:
    """Return the siblings and vector clock that a host's disk holds for a key."""
    record = host.storage.committed(partition, key)
    assert record is not None
    stored = decode_object(record.content)
    has_types = any(sibling.type for sibling in stored.siblings)
    versions = stored.versions if has_types else stored.siblings
    proposal = to_proposal(stored) if is_proposal(stored) else None
    return LabCopy(
        values=[None if item.value is None else format_version(stored, item) for item in versions],
        version=fold_version(stored.context),
        types=[item.type.name.lower() for item in versions],
        elements=[format_bytes(element) for element in sorted(elements_of(stored.siblings))],
        revision=None if proposal is None else proposal.revision,
        ballot=None if proposal is None else proposal.ballot,
    )
