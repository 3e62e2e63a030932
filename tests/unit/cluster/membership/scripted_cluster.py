"""A deployment with a virtual clock, whose nodes give scripted responses and record requests."""

import re
from collections.abc import Callable
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace

from kvctl.cluster.history.ledger import Ledger
from kvctl.cluster.history.recorder import Step
from kvctl.cluster.membership.deployment import LockedDeployment
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import StoreError, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGES, AdminCommand, ChangesAnswer
from kvctl_node.protocol.client_messages import FailureCause

Responses = dict[str, ChangesAnswer]
START_S = 100.0


def answers(names: str = "n1 n2 n3", members: str = "n1 n2 n3", **fields: Any) -> Responses:
    """Return the responses of nodes that agree on a topology, by default a stable one."""
    defaults = {
        "epoch": 4,
        "phase": "pending" if fields.get("pending") else "stable",
        "pending": False,
        "members": {name: f"disk-of-{name}" for name in members.split()},
    }
    return {
        name: ChangesAnswer(**defaults | {"uuid": f"disk-of-{name}"} | fields)
        for name in names.split()
    }


def answer(members: str = "n1 n2 n3", **fields: Any) -> ChangesAnswer:
    return answers("n1", members, **fields)["n1"]


def rejection(cause: FailureCause, hint: str = "") -> UnavailableError:
    """Return a node's rejection of a command, with the cause that the node reports."""
    error = UnavailableError("not now", hint)
    error.cause = cause
    return error


def suggested(text: str) -> list[str]:
    """Return the commands that a hint suggests."""
    return re.findall("`(.*?)`", text)


class ScriptedCluster(LockedDeployment):
    """The nodes in `responses` are running. Tests set and inspect the attributes."""

    config = run = removals = None  # These are plain attributes here.

    def __init__(self, responses: Responses, names: str = "n1 n2 n3", dcs: str = "") -> None:
        """`dcs` has one data center letter for each configured node."""
        specs = (NodeSpec(name, dc=dcs[at : at + 1]) for at, name in enumerate(names.split()))
        self.config = ClusterConfig(tuple(specs), QuorumConfig(2, 1, 1), name="shop")
        self.run, self.removals = ClusterRun(), {}
        self.responses = responses
        self.snapshots: dict[str, Any] = {}
        self.disks: dict[str, ChangesAnswer] = {}
        """The topologies that stopped nodes have stored."""
        self.elapsed_s = 0.0
        self.notes: list[str] = []
        self.finalizers = 0
        self.ledger = Ledger()
        self.history: list[str] = []
        """The kind of each event in the cluster's log, or the outcome if it has one."""
        self.stopped: list[str] = []
        self.saved_disks: list[str] = []
        self.discarded: dict[str, bool] = {}
        """Whether each discarded node was taken to be empty."""
        self.recorded_snapshots: dict[str, Any] | None = None
        self._requests: list[tuple[str, str, Any]] = []
        self.handlers: dict[str, Callable[[str, Any], Any]] = {}
        self._later: dict[float, Responses] = {}
        self.members = Members.__new__(Members)
        self.members._cluster = self

    def at(self, elapsed_s: float, responses: Responses) -> None:
        """Switch to other responses once this much time has passed."""
        self._later[elapsed_s] = responses

    def on(self, command: AdminCommand, handler: Callable[[str, Any], Any]) -> None:
        """Reply with `handler(node, arguments)`. It may return an error, or None for no reply."""
        self.handlers[command.name] = handler

    def sent(self, command: AdminCommand) -> list[tuple[str, Any]]:
        """Return the node and the arguments of each request for a command."""
        return [(node, given) for name, node, given in self._requests if name == command.name]

    def reply(self, node: str, command: AdminCommand, arguments: Any) -> Any:
        self._requests.append((command.name, node, arguments))
        if node not in self.responses:
            return None
        if command is not CHANGES and command.name in self.handlers:
            return self.handlers[command.name](node, arguments)
        return self.responses[node]

    def admin(self) -> AdminClient:
        return _ScriptedNodes(self)

    def lock(self):
        return nullcontext(self)

    def spawn_finalizer(self) -> None:
        self.finalizers += 1

    def record_history(self, step: Step) -> None:
        self.history += [event.details().get("outcome", event.kind) for event in step(self.ledger)]

    def notify(self, message: str) -> None:
        assert message
        self.notes.append(message)

    def monotonic(self) -> float:
        return START_S + self.elapsed_s

    def sleep(self, seconds: float) -> None:
        self.elapsed_s = round(self.elapsed_s + seconds, 6)
        for due_s in sorted(self._later):
            if due_s <= self.elapsed_s:
                self.responses = self._later.pop(due_s)

    def save(self, config) -> None:
        self.config = config

    def record_cluster(self, run) -> None:
        assert isinstance(run, ClusterRun)
        self.run = run

    def record_removals(self, removals) -> None:
        self.removals = dict(removals)

    def record_snapshots(self, snapshots) -> None:
        self.recorded_snapshots = snapshots

    def start_new_nodes(self, specs, *, timeout_s):
        assert timeout_s > 0
        specs = [replace(spec, client_port=1) for spec in specs]
        self.config = replace(self.config, nodes=(*self.config.nodes, *specs))
        return {spec.name: f"disk-of-{spec.name}" for spec in specs}

    def stop_nodes(self, names) -> None:
        assert names, "an empty selection would stop every node"
        self.stopped += names
        self.responses = {name: item for name, item in self.responses.items() if name not in names}

    def stored_topology(self, name: str):
        if (view := self.disks.get(name)) is None:
            return None
        return SimpleNamespace(
            epoch=view.epoch,
            phase=SimpleNamespace(name=view.phase.upper()),
            is_changing=view.pending,
            members=[SimpleNamespace(name=name, uuid=uuid) for name, uuid in view.members.items()],
            lost=view.lost,
            hash=bytes.fromhex(view.hash),
            previous_hash=bytes.fromhex(view.previous_hash),
            removed=view.removed_disks,
        )

    def save_overruled_disks(self, names) -> None:
        self.saved_disks += names

    def discard_node(self, name: str, *, is_empty: bool) -> None:
        self.discarded[name] = is_empty
        nodes = tuple(spec for spec in self.config.nodes if spec.name != name)
        self.config = replace(self.config, nodes=nodes)


class _ScriptedNodes(AdminClient):
    def __init__(self, cluster: ScriptedCluster) -> None:
        self._cluster, self.connections = cluster, self
        self.names = cluster.config.names
        self.dcs = {spec.name: spec.dc for spec in cluster.config.nodes}

    def close(self) -> None:
        pass

    def query_status(self, names, *, timeout_s):
        assert timeout_s > 0
        return {name: item for name, item in self._cluster.snapshots.items() if name in names}

    def query(self, arguments, command, *, may_refuse=False):
        responses = {}
        for name, given in arguments.items():
            assert (name in self.names, given is not None) == (True, True)
            reply = self._cluster.reply(name, command, given)
            if isinstance(reply, StoreError):
                if not may_refuse:
                    raise reply
            elif reply is not None:
                responses[name] = reply
        return responses
