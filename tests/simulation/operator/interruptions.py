"""A cluster on which a membership command can be interrupted after any one of its steps.

A step is an action with a lasting effect: a request that changes a node, a write to the
configuration or the registry, or the start or stop of a process. Each topology that the nodes
decide while the command waits counts as a step too.
"""

from collections.abc import Callable, Iterable

from msgspec.structs import asdict

from kvctl.cluster.membership.blocking import release_nodes
from kvctl.cluster.membership.diagnoses import membership_diagnoses
from kvctl.cluster.membership.restore_votes import Responses, unblock_startup
from kvctl.engine.change_request import MembershipChange, decommission_request
from kvctl.engine.inventory import Diagnosis
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.tasks import current_task
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.admin_messages import CHANGES, LOST
from kvctl_node.protocol.client_messages import (
    ClientAdmin,
    ClientConditionalPut,
    Failed,
    GetDone,
    PutKind,
)
from tests.scenarios.responses import values
from tests.simulation.operator.deployment import SimulatedDeployment, SimulatedMembers

TIMEOUT_S = 30.0
ADVICE_ROUNDS = 3
_EFFECTS = (
    "save",
    "record_cluster",
    "record_removals",
    "start_new_nodes",
    "stop_nodes",
    "save_overruled_disks",
    "discard_node",
)


class InterruptibleCluster(SimulatedCluster):
    """A cluster with a few keys, its operator's commands, and the writes that it must keep."""

    def __init__(self, nodes: int, seed: int = 0) -> None:
        config = ClusterConfig(
            nodes=tuple(NodeSpec(f"n{number + 1}") for number in range(nodes)),
            quorum=QuorumConfig(min(3, nodes), 2, 2, "sloppy"),
            partitions=8,
            cluster_id="virtual",
            linearizable=("lock/",),
        )
        super().__init__(config=config, seed=seed)
        self.driver = Driver(self, seed)
        self.deployment = SimulatedDeployment(self.driver)
        self.members = SimulatedMembers(self.deployment)
        self.acknowledged: list[str] = []
        self.locks: dict[str, list[str]] = {}
        """The holders to which each lock was granted."""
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

    def write(self, via: str, prefix: str, *, w: int = 1, count: int = 4) -> None:
        """Try to write a few new keys, and remember those that are acknowledged."""
        for key in (f"{prefix}{number}" for number in range(count)):
            if not isinstance(self.put(via, key, key, w=w, kind=PutKind.BLIND), Failed):
                self.acknowledged.append(key)

    def take_lock(self, via: str, name: str) -> bool:
        """Try to create a linearizable key for a new holder. Return True if that succeeds."""
        key = f"lock/{name}"
        holder = f"holder {len(self.locks.get(key, ()))}"
        request = self.put_request(key, f"{holder} via {via}")
        self.send(via, ClientConditionalPut(**asdict(request), if_revision=0))
        if isinstance(self.await_reply(request.id), Failed):
            return False
        self.locks.setdefault(key, []).append(request.value.decode())
        return True

    @property
    def saved_nodes(self) -> list[str]:
        """The nodes whose disks are in `lost+found`."""
        return [name for name, _ in self.deployment.lost_found]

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
                self.deployment.save_overruled_disks([name])
                self.hosts[name].retired = False
                self.start(name)
        self.run_for(0.1)

    def start_only(self, names: Iterable[str]) -> None:
        """Do what `kvctl down` and then `kvctl start --no-wait` do."""
        self.run_only(())
        self.run_only(names)
        with self.deployment.lock():
            release_nodes(self.deployment, self.responses())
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
                release_nodes(deployment, self.responses())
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
                and not self.node(name).parts.authority.is_blocked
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
        elif "restart --all`" in str(diagnosis.fix):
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
        """Return the keys with an acknowledged value that is neither served nor in `lost+found`."""
        via = self.config.names[0]
        written = [(key, key) for key in self.acknowledged]
        written += [(key, holder) for key, holders in self.locks.items() for holder in holders]

        def is_kept(key: str, value: str) -> bool:
            position = self.ring.partition_of(key.encode()), key.encode()
            copies = [disk.get(*position) for _, disk in self.deployment.lost_found]
            if any(copy and value.encode() in _values(copy.content) for copy in copies):
                return True
            reply = self.get(via, key, r=0 if key in self.locks else self.ring.n)
            return isinstance(reply, GetDone) and _values(reply.content) == [value.encode()]

        for _ in self.deployment.poll(TIMEOUT_S, every_s=2):  # until the hints are delivered
            if not (written := [item for item in written if not is_kept(*item)]):
                break
        return [key for key, _ in written]


def _values(content: bytes) -> list[bytes | None]:
    if not content:
        return []
    stored = decode_object(content)
    if is_proposal(stored):
        return [to_proposal(stored).value]
    return [sibling.value for sibling in stored.siblings]
