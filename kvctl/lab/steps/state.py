"""The state of a run as data: its nodes, what they hold and believe, and the messages under way."""

from __future__ import annotations

from kvctl.lab.steps.message_labels import text_of
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl.schemas.lab import LabCopy, LabDocument, LabMessage, LabNode, LabStep
from kvctl.sim.hosts import Host
from kvctl_node.causality.causal_context import fold_version
from kvctl_node.causality.dvvset import decode_object


def document_of(run: Run) -> LabDocument:
    """All that is to be known of a run."""
    cluster = run.cluster
    return LabDocument(
        cluster=run.settings.line,
        time_ms=round(run.cluster.time_s * 1000),
        steps=[LabStep(one.line, one.said) for one in run.taken],
        nodes=[node_state(cluster, cluster.hosts[name]) for name in cluster.config.names],
        messages=messages_of(run),
    )


def messages_of(run: Run) -> list[LabMessage]:
    """The messages under way."""
    return [
        LabMessage(
            flight.sender,
            flight.receiver,
            flight.told.kind.word,
            flight.told.key,
            flight.told.text,
            name,
        )
        for name, flight in run.cluster.air.named()
    ]


def node_state(cluster: SteppedCluster, host: Host) -> LabNode:
    """What a node holds and believes. A disk outlives its process."""
    beliefs: dict[str, str] = {}
    if host.node is not None:
        believed = host.node.beliefs(cluster.now_of(host))
        beliefs = {name: one.state for name, one in sorted(believed.items()) if name != host.name}
    hints: dict[str, list[str]] = {}
    for key, targets in sorted(host.storage.hints.by_key().items()):
        for target in sorted(targets):
            hints.setdefault(target, []).append(text_of(key))
    copies = {text_of(key): copy_in(host, at, key) for at, key in host.storage.committed_places()}
    return LabNode(
        name=host.name,
        state="down" if host.node is None else "up",
        beliefs=beliefs,
        hints=hints,
        copies=dict(sorted(copies.items())),
    )


def copy_in(host: Host, partition: int, key: bytes) -> LabCopy:
    """What a disk holds of a key."""
    record = host.storage.committed(partition, key)
    assert record is not None
    stored = decode_object(record.content)
    values = [None if one.value is None else text_of(one.value) for one in stored.siblings]
    return LabCopy(values, fold_version(stored.context))
