"""Factories for observations of a five-node cluster."""

from collections.abc import Mapping
from typing import Any

import msgspec

from kvctl.analysis.cluster_view.observation import (
    ClusterObservation,
    DeclaredNode,
    NodeResponse,
    NodeSilent,
    Observation,
    OperationObservation,
    ProcessStatus,
)
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import PartitionMap
from tests.support.events import typed_event
from tests.support.placing import first_ring

BEGAN_MS = 1_763_878_400_000
NAMES = ("n1", "n2", "n3", "n4", "n5")


def make_ring(names: tuple[str, ...] = NAMES, *, n: int = 3, partitions: int = 64) -> PartitionMap:
    """Return a ring of nodes with equal capacity."""
    return first_ring([RingNode(name) for name in names], partitions=partitions, n=n)


def cluster_observation(
    names: tuple[str, ...] = NAMES,
    *,
    n: int = 3,
    r: int = 2,
    w: int = 2,
    mode: str = "sloppy",
    at_ms: int = BEGAN_MS,
    cluster_id: str = "",
) -> ClusterObservation:
    """Return the cluster description that a feed emits first."""
    nodes = tuple(
        DeclaredNode(name, endpoint=f"tcp://127.0.0.1:{7000 + index}", zone="", capacity=1.0)
        for index, name in enumerate(names)
    )
    ring = make_ring(names, n=n).to_document()
    return ClusterObservation(at_ms, "demo", nodes, ring, n, r, w, mode, cluster_id)


def liveness_view(
    names: tuple[str, ...] = NAMES, *, age_ms: int = 400, **states: str
) -> dict[str, Any]:
    """Return one node's liveness view, in which every node not named in `states` is up."""
    return {
        name: {
            "state": states.get(name, "up"),
            "generation": 1,
            "heartbeat": 7,
            "age_ms": age_ms,
            "phi": 0.2 if states.get(name, "up") == "up" else 9.0,
            "observers": [],
        }
        for name in names
    }


def node_response(node: str, at_ms: int, **changes: Any) -> NodeResponse:
    """Return a node's response, with `changes` applied to its own fields or to its snapshot."""
    response_fields = {
        name: tuple(changes.pop(name))
        for name in ("hints", "repair", "faults", "operations")
        if isinstance(changes.get(name), list)
    }
    roots = changes.pop("roots", {name: "same" for name in NAMES if name != node})
    members = changes.get("members", {})
    down = [name for name in members if members[name].get("state") == "down"]
    snapshot: dict[str, Any] = {
        "name": node,
        "pid": 4000 + int(node[1:]),
        "generation": 1,
        "state": "ok",
        "ring_epoch": 1,
        "quorum": {"n": 3, "r": 2, "w": 2, "mode": "sloppy"},
        "peers": {name: {"reachable": name not in down} for name in NAMES if name != node},
        "keys": 120,
        "hints": 0,
        "conflicts": 0,
        "sibling_changes": 0,
        "in_flight": 0,
        "accepts_writes": True,
        "storage": {"memtable_keys": 120, "memtable_bytes": 36_000, "sstables": 2},
        "members": liveness_view(),
        "uptime_s": 61.0,
        "cpu_s": 1.0,
        "rss_bytes": 48 * 1024 * 1024,
        "turns": 500,
        "transport": {"peers": {"messages_in": 900}, "clients": {"messages_in": 100}},
    }
    snapshot.update(changes)
    document = {
        "at_ms": at_ms,
        "node": node,
        "rtt_ms": 1.5,
        "snapshot": snapshot,
        "roots": roots,
        **response_fields,
    }
    return msgspec.convert(document, NodeResponse)


def no_response(
    node: str, at_ms: int, process_status: ProcessStatus = ProcessStatus.DEAD
) -> NodeSilent:
    return NodeSilent(at_ms, node, process_status)


def event(
    node: str,
    seq: int,
    kind: str,
    *,
    at_ms: int = BEGAN_MS,
    generation: int = 1,
    after: Mapping[str, int] = {},
    **fields: Any,
) -> NodeEvent:
    """Return an event whose trace clock includes the other nodes' counters in `after`."""
    return typed_event(at_ms, node, generation, seq, kind, fields, {**after, node: seq})


def put_observation(key: str, at_ms: int, **hinted: str) -> OperationObservation:
    """Return an observation of a put that two nodes acknowledged."""
    contacted = ("n1", "n2", *(hinted or ("n3",)))
    return OperationObservation(at_ms, "put", key, "n1", ("n1", "n2"), hinted, "ok", 2.5, contacted)


def all_up(at_ms: int = BEGAN_MS + 1000) -> list[Observation]:
    """Return the observations of a cluster in which every node responds."""
    return [cluster_observation(), *(node_response(name, at_ms) for name in NAMES)]


def cut_fault(*links: tuple[str, str], hits: int = 0, id: str = "f1") -> dict[str, Any]:
    """Return a node's report of a fault that drops all traffic on `links`."""
    return {
        "id": id,
        "kind": "partition",
        "links": [list(link) for link in links],
        "drop": True,
        "loss": 0.0,
        "hits": hits,
        "expires_ms": None,
    }


def partitioned(at_ms: int, *, since_ms: int) -> list[Observation]:
    """Return the observations of a partition between n1,n2 and n3,n4,n5, after detection."""
    small, large = NAMES[:2], NAMES[2:]
    observations: list[Observation] = [event("n1", 900, "fault_set", at_ms=since_ms, fault="f1")]
    for side, others in ((small, large), (large, small)):
        liveness = liveness_view(**dict.fromkeys(others, "down"))
        for name in side:
            fault = cut_fault(*(link for peer in others for link in ((name, peer), (peer, name))))
            observations.append(node_response(name, at_ms, members=liveness, faults=[fault]))
    return observations


def view_after(*observations: Observation) -> ClusterView:
    """Return the view that results from reducing `observations` in order."""
    view = ClusterView()
    for observation in observations:
        view = reduce(view, observation)
    return view
