"""Faults on a `SimulatedStore`, and the status that the built-in engine would report of it."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from msgspec.structs import replace

from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.reports import DEAD, PAUSED, ClusterStatus, NodeStatus
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.admin_messages import HINTS_HOLD
from kvctl_node.protocol.link_fault import LinkFault
from tests.support import simulated_store
from tests.support.node_statuses import node_status
from tests.support.simulated_store import SimulatedStore

DETECTION_S = 6


class FaultyStore:
    """Simulated nodes. Each method returns once they have noticed the change."""

    def __init__(self, store: SimulatedStore) -> None:
        self.connect, self.nodes = store.connect, store.nodes
        self._faults: list[LinkFault] = []

    def status(self, **_: object) -> ClusterStatus:
        config = self.nodes.config
        nodes = tuple(map(self._node_status, config.names))
        report = ClusterStatus(cluster=config.name, quorum=config.quorum, epoch=1, nodes=nodes)
        return report.with_details(tuple(self._faults), ())

    def _node_status(self, name: str) -> NodeStatus:
        if name not in self.nodes.running():
            return node_status(name, DEAD)
        if self.nodes.hosts[name].paused:
            return node_status(name, PAUSED)
        return node_status(name, snapshot=self.nodes.node(name).snapshot(self.nodes.now))

    def inject(self, verb: str, *arguments: str) -> None:
        """Do what a command such as `kvctl isolate n1 --in` does."""
        nodes, names = self.nodes, [word for word in arguments if not word.startswith("--")]
        if verb in ("kill", "pause"):
            for name in sorted({*names} & {*nodes.running()}):
                getattr(nodes, verb)(name)
        elif verb == "disk":
            nodes.hosts[names[0]].storage.full = True
        else:
            ways = {"inward": "--out" not in arguments, "outward": "--in" not in arguments}
            selector = LinkSelector.parse(verb, names if verb == "partition" else [names], **ways)
            links = tuple(selector.resolve(nodes.config.names, {}))
            nodes.cut.update(links)
            self._faults.append(LinkFault(id="f1", kind=verb, links=links, drop=True))
        nodes.run_for(DETECTION_S)

    def set_quorum(self, quorum: QuorumConfig) -> None:
        self.nodes.config = replace(self.nodes.config, quorum=quorum)
        self.nodes.set_quorum(quorum.r, quorum.w, quorum.mode)
        self.nodes.run_for(0.1)

    def recover_without_repair(self) -> None:
        nodes = self.nodes
        for name in nodes.running():
            if not nodes.hosts[name].paused:
                nodes.command(name, HINTS_HOLD)
        nodes.heal()
        for name, host in nodes.hosts.items():
            if name not in nodes.running():
                nodes.start(name)
            elif host.paused:
                nodes.resume(name)
        nodes.run_for(DETECTION_S)


@contextmanager
def faulty_store(home: Path, config: ClusterConfig) -> Iterator[FaultyStore]:
    """Create the cluster in `home`, for the commands that this thread runs."""
    with (
        mock.patch.object(simulated_store, "CONFIG", config),
        simulated_store.simulated_store(home) as simulated,
    ):
        store = FaultyStore(simulated)
        with mock.patch.object(BuiltinEngine, "status", store.status):
            yield store


def plain_config(nodes: int, **settings: object) -> ClusterConfig:
    """Return the configuration of a cluster without data centers or linearizable keys."""
    specs = tuple(NodeSpec(f"n{number + 1}") for number in range(nodes))
    defaults = {"nodes": specs, "replicas": {}, "linearizable": ()}
    return replace(simulated_store.CONFIG, **defaults | settings)
