"""A cluster on which a membership command can be interrupted after any one of its steps.

A step is an action with a lasting effect: a request that changes a node, a write to the
configuration or the registry, or the start or stop of a process. Each topology that the nodes
decide while the command waits counts as a step too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvctl.cluster.membership.diagnoses import membership_diagnoses
from kvctl.cluster.membership.restore_votes import Responses, unblock_startup
from kvctl.engine.change_request import MembershipChange, decommission_request
from kvctl.engine.inventory import Diagnosis
from kvctl.sim.cluster import SimulatedCluster
from kvctl.sim.driver import Driver
from kvctl.sim.tasks import current_task
from kvctl_node.protocol.admin_messages import CHANGES, LOST
from kvctl_node.protocol.client_messages import ClientAdmin, Failed, PutKind
from tests.scenarios.responses import values
from tests.simulation.operator.deployment import SimulatedDeployment, SimulatedMembers

TIMEOUT_S = 30.0
ADVICE_ROUNDS = 3
_EFFECTS = ("save", "record_cluster", "start_new_nodes", "stop_nodes", "discard_node")


class InterruptibleCluster(SimulatedCluster):
    """A cluster with a few keys, its operator's commands, and the writes that it must keep."""

    def __init__(self, nodes: int, seed: int = 0) -> None:
        super().__init__(nodes, partitions=8, mode="sloppy", seed=seed)
        self.driver = Driver(self, seed)
        self.deployment = SimulatedDeployment(self.driver)
        self.members = SimulatedMembers(self.deployment)
        self.acknowledged: list[str] = []
        self._on_step: Callable[[], None] = lambda: None
        self._epochs_seen: set[int] = set()
        for name in _EFFECTS:
            self._count_steps(self.deployment, name, lambda *_: True)
        self._count_steps(self.deployment.admin().connections, "query", self._has_progressed)
        self.write("n1", "before", w=self.config.quorum.n)
        assert self.acknowledged

    def _count_steps(self, owner: object, name: str, is_step: Callable[..., bool]) -> None:
        method = getattr(owner, name)

        def counted(*arguments, **options):
            result = method(*arguments, **options)
            if (task := current_task.get()) and task.name == "command" and is_step(*arguments):
                self._on_step()
            return result

        setattr(owner, name, counted)

    def _has_progressed(self, requests) -> bool:
        epoch = max((self.topology(name).epoch for name in self.running()), default=0)
        is_new = epoch not in self._epochs_seen
        self._epochs_seen.add(epoch)
        return is_new or any(
            request.command in (LOST.name, "cancel") or request.arguments.get("commit")
            for request in requests.values()
            if isinstance(request, ClientAdmin)
        )

    def topology(self, name: str):
        """Return the newest topology of a running node."""
        return self.node(name).parts.consensus.topology_log.newest

    def responses(self) -> Responses:
        """Return the running nodes' views of the topology."""
        return self.deployment.admin().broadcast(CHANGES)

    def write(self, via: str, prefix: str, *, w: int = 1) -> None:
        """Try to write a few new keys, and remember those that are acknowledged."""
        for key in (f"{prefix}{number}" for number in range(4)):
            if not isinstance(self.put(via, key, key, w=w, kind=PutKind.BLIND), Failed):
                self.acknowledged.append(key)

    # ------------------------------------------------------------ commands

    def run_only(self, names: Iterable[str]) -> None:
        """Kill all other nodes, and then start those of `names` that still exist."""
        wanted = [name for name in self.config.names if name in names]
        for name in self.running():
            if name not in wanted:
                self.kill(name)
        self.run_for(0.01)  # until their last messages have been dropped
        for name in wanted:
            if self.hosts[name].node is None:
                self.hosts[name].retired = False
                self.start(name)
        self.run_for(0.1)

    def change(self, change: MembershipChange) -> None:
        """Run a change to its end, as `kvctl node` does."""
        plan = self.members.begin(change, timeout_s=TIMEOUT_S)
        list(self.members.follow(change, plan, timeout_s=TIMEOUT_S))

    def force_remove(self, names: Iterable[str]) -> None:
        """Do what `kvctl node rm --lost --force` does."""
        self.change(decommission_request(self.config, list(names), gives_up=True, by_force=True))

    def interrupt(self, command: Callable[[], None], steps: int, *, is_fatal: bool) -> bool:
        """Run a command until SIGKILL or SIGINT follows a step. Return False if it ends first."""

        def on_step() -> None:
            nonlocal steps
            steps -= 1
            if steps == 0:
                if is_fatal:
                    task.crash()
                raise KeyboardInterrupt

        self._on_step = on_step
        task = self.driver.spawn("command", command)
        assert self.run_until(lambda: task.done, 5 * TIMEOUT_S)
        if task.error and not isinstance(task.error, KeyboardInterrupt):
            raise task.error
        return steps <= 0

    def start_all(self) -> None:
        """Do what `kvctl start --all` does, but wait until the cluster is idle or time runs out."""
        deployment = self.deployment
        self.run_only(self.config.names)
        for _ in deployment.poll(TIMEOUT_S, every_s=0.5):
            if self._is_idle():
                return
            with deployment.lock():
                unblock_startup(deployment, deployment.admin(), self.running(), deployment.notify)

    def _is_idle(self) -> bool:
        newest = max(map(self.topology, self.running()), key=lambda topology: topology.epoch)
        return (
            not (newest.lost or newest.is_changing)
            and newest.by_name.keys() <= set(self.running())
            and all(
                self.topology(name) == newest
                and not self.node(name).parts.consensus.is_voting
                and not self.node(name).parts.authority.data_loss
                for name in newest.by_name
            )
        )

    def diagnose(self) -> list[Diagnosis]:
        """Return what `kvctl doctor` finds."""
        return list(membership_diagnoses(self.deployment, self.responses()))

    def _follow(self, diagnosis: Diagnosis) -> None:
        if diagnosis.apply_fix:
            with self.deployment.lock():
                diagnosis.apply_fix()
        elif "restart --all`" in diagnosis.fix:
            self.run_only(())
        self.start_all()

    def check_recovery(self) -> None:
        """Start every node, follow the doctor's advice, and check that the cluster serves again."""
        self.start_all()
        for _ in range(ADVICE_ROUNDS):
            if found := self.diagnose():
                self._follow(found[0])
        assert not self.diagnose()
        assert self._is_idle(), self.responses()
        self.run_for(1)
        for name in self.config.names:
            assert not isinstance(reply := self.put(name, f"after {name}", "v"), Failed), reply
            assert values(self.get(name, f"after {name}")) == ["v"]

    def missing_keys(self) -> list[str]:
        """Return the acknowledged keys that are neither readable nor in `lost+found`."""
        via, saved = self.config.names[0], self.deployment.lost_found

        def is_kept(key: str) -> bool:
            position = self.ring.partition_of(key.encode()), key.encode()
            is_saved = any(self.hosts[name].storage.get(*position) for name in saved)
            return is_saved or values(self.get(via, key, r=self.ring.n)) == [key]

        for _ in self.deployment.poll(TIMEOUT_S, every_s=2):  # until the hints are delivered
            if not (missing := [key for key in self.acknowledged if not is_kept(key)]):
                break
        return missing
