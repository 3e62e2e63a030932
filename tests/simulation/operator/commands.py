"""An operator who runs `kvctl node` and `kvctl config set` concurrently with the other faults.

Commands run as tasks, through the same `Members` class as the CLI. The operator repeats a rejected
change a few times, and may interrupt a command at any point at which it waits.

The operator keeps the expendable disks a minority, and force-removes only those nodes. N may grow
in a single data center. It shrinks only in `recovery`, because clients choose quorums up to N.
"""

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from msgspec import structs

from kvctl.cluster.config.explain import update_quorum
from kvctl.cluster.membership.finalize import resume_change
from kvctl.cluster.membership.restore_votes import unblock_startup
from kvctl.engine.change_request import MembershipChange, decommission_request, replacement_request
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.simulated_cluster.tasks import Task
from kvctl_node.config import LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.config.data_centers import DEFAULT_DC_REPLICAS_MAX
from kvctl_node.errors import ProtocolError, StoreError, UnavailableError
from kvctl_node.protocol.client_messages import ClientSetQuorum
from tests.simulation.operator.deployment import (
    SimulatedDeployment,
    SimulatedMembers,
    raise_task_error,
)
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

HOSTS_MAX = 9
COMMANDS_MAX = 2
ATTEMPTS = 8
RETRY_DELAY_S = 0.4
RECOVERY_ATTEMPTS = 3
TIMEOUT_S = 30.0


class _BudgetedMembers(SimulatedMembers):
    """Commands that check the fault budget under the lock, where the members cannot change."""

    check: Callable[[MembershipChange], None]

    def _begin_now(self, cluster, change, version, timeout_s, undoes=None):
        if undoes is None:
            self.check(change)
        return super()._begin_now(cluster, change, version, timeout_s, undoes)


class Operator:
    """The operator of one run."""

    def __init__(self, world: Simulation, rng: random.Random) -> None:
        self._world, self._options, self._rng = world, world.options, rng
        self._deployment = deployment = SimulatedDeployment(world.driver)
        deployment.on_left_stopped = self._start_later
        deployment.on_message = lambda message: world.record_step(f"# kvctl: {message}")
        self._members = _BudgetedMembers(deployment)
        self._members.check = self._check_budget
        self._tasks: list[Task] = []
        self._dead: list[str] = []
        """The nodes whose hosts never come back."""

    @property
    def is_idle(self) -> bool:
        """Whether no command is running."""
        return not self._running()

    def _running(self) -> list[Task]:
        return [task for task in self._tasks if not task.done]

    # ------------------------------------------------------------ Faults

    def join(self) -> None:
        """Add one or two nodes, or replace one."""
        if len(self._world.hosts) >= HOSTS_MAX:
            return
        if self._rng.random() < 0.3:
            name = self._rng.choice(self._world.config.names)
            self._change(f"replace {name}", lambda: self._replacement(name))
        else:
            self.add(self._rng.choice([1, 1, 2]), self._rng.choice(self._options.centers or [""]))

    def add(self, count: int = 1, dc: str = "") -> None:
        """Add nodes to a data center."""
        self._change(
            " ".join(["add", *self._new_names(count), *(["--dc", dc] if dc else [])]),
            lambda: MembershipChange(
                joining=tuple(NodeSpec(name, dc=dc) for name in self._new_names(count))
            ),
        )

    def leave(self, *names: str) -> None:
        """Decommission the named nodes, or one or two random ones."""
        world = self._world
        names = names or self._rng.sample(world.config.names, self._rng.choice([1, 1, 2]))
        if self._fits_budget(MembershipChange(leaving=tuple(names))):
            self._change(
                f"remove {' '.join(names)}", lambda: decommission_request(world.config, names)
            )

    def rebalance(self) -> None:
        """Assign a random capacity to every member."""
        capacities = {name: self._rng.choice([0.5, 1.0, 3.0]) for name in self._world.members()}
        pairs = " ".join(f"{name}={capacity:g}" for name, capacity in capacities.items())
        self._change(f"capacity {pairs}", lambda: MembershipChange(capacities=capacities))

    def force_remove(self) -> None:
        """Give up on an expendable node, which may be running, restarting or dead for good."""
        world, rng = self._world, self._rng
        names = [name for name in self._options.expendable if name in world.config.names]
        if not names or len(world.hosts) >= HOSTS_MAX:
            return
        name, by_force = rng.choice(names), rng.random() < 0.5
        world.on_disk_lost(name)
        if not self._dead and rng.random() < 0.3:
            self.destroy(name)
        elif not by_force and world.hosts[name].node is not None:
            world.kill(name)
        removal = MembershipChange(leaving=(name,), gives_up=True, by_force=by_force)
        if self._fits_budget(removal) and rng.random() < 0.5:
            self._change(f"remove --lost {name}", lambda: removal)
        else:
            self._change(
                f"replace --lost {name}",
                lambda: self._replacement(name, gives_up=True, by_force=by_force),
            )

    def cancel(self) -> None:
        """Roll back the change in progress, now or a few epochs later."""
        world = self._world
        epoch = world.topology_epoch + self._rng.choice([0, 1, 2, 3, 4])

        def run() -> None:
            world.driver.wait_until(lambda: world.topology_epoch >= epoch, 2.0)
            self._members.cancel()

        if all(task.name != "cancel" for task in self._running()):
            self._spawn("cancel", run)

    def set_quorum(self) -> None:
        """Change R, W and the mode, keeping W above the number of expendable disks."""
        world, rng = self._world, self._rng
        n = world.config.quorum.n
        changes: dict[str, object] = {"mode": rng.choice(["strict", "sloppy"])}
        if not self._options.centers:
            changes |= {
                "r": rng.randint(1, n),
                "w": rng.randint(len(self._options.expendable) + 1, n),
            }
        self._spawn(f"# config set {changes}", lambda: self._set_quorum(changes))

    def interrupt(self) -> None:
        """Send SIGINT or SIGKILL to a command."""
        if tasks := self._running():
            self._interrupt(self._rng.choice(tasks))

    def destroy(self, name: str) -> None:
        """Make a node's host fail for good."""
        world = self._world
        world.record_step(f"# the host of {name} is gone")
        world.on_disk_lost(name)
        self._dead.append(name)
        world.hosts[name].retired = True
        if world.hosts[name].node is not None:
            world.kill(name)

    # ------------------------------------------------------------ Commands

    def _spawn(self, line: str, command: Callable[[], None]) -> None:
        self._world.record_step(line)
        self._tasks.append(self._world.driver.spawn(line, command, on_done=self._on_done))

    def _on_done(self, task: Task) -> None:
        if isinstance(task.error, ProtocolError) or not isinstance(
            task.error, StoreError | KeyboardInterrupt
        ):
            raise_task_error(task)
        self._world.record_step(
            f"# `{task.name}` ended: {'killed' if task.crashed else task.error!r}"
        )

    def _interrupt(self, task: Task) -> None:
        if task.done:
            return
        is_fatal = self._rng.random() < 0.5
        self._world.record_step(f"# signal {'KILL' if is_fatal else 'INT'} to `{task.name}`")
        if is_fatal:
            task.crash()
        else:
            task.interrupt(KeyboardInterrupt())

    def _change(self, line: str, build: Callable[[], MembershipChange]) -> None:
        world, members, waits = self._world, self._members, self._rng.random() < 0.7

        def run() -> None:
            for attempt in range(1, ATTEMPTS + 1):
                try:
                    plan = members.begin(change := build(), timeout_s=TIMEOUT_S)
                    break
                except UnavailableError, ClusterUnreachableError:
                    if attempt == ATTEMPTS:
                        raise
                    world.driver.sleep(RETRY_DELAY_S)
            if waits:
                list(members.follow(change, plan, timeout_s=TIMEOUT_S))
            else:
                members.detach(change)

        if sum(task.name != "cancel" for task in self._running()) < COMMANDS_MAX:
            self._spawn(line, run)
            if self._rng.random() < 0.3 and not world.oracle.is_calm:
                self.cancel()

    def _set_quorum(self, changes: dict[str, object]) -> None:
        with self._deployment.lock() as cluster, cluster.admin() as nodes:
            quorum = update_quorum(cluster.config.name, cluster.config.quorum, changes)
            self._world.oracle.allow_quorum(quorum)
            cluster.save(structs.replace(cluster.config, quorum=quorum))
            request = ClientSetQuorum(0, quorum.r, quorum.w, quorum.mode)
            nodes.connections.query(dict.fromkeys(nodes.names, request), timeout_s=2)

    def _new_names(self, count: int) -> list[str]:
        """Return names that were never used, because the oracle identifies a host by its name."""
        return [f"n{len(self._world.hosts) + 1 + index}" for index in range(count)]

    def _replacement(self, name: str, **options: bool) -> MembershipChange:
        valid = structs.replace(self._world.config, limits=LimitsConfig(clock_entries=100))
        change = replacement_request(valid, name, **options)
        return replace(
            change, joining=(structs.replace(change.joining[0], name=self._new_names(1)[0]),)
        )

    def _start_later(self, name: str) -> None:
        """Start a node that an unfinished force-removal stopped, as `kvctl up` would."""
        host = self._world.hosts[name]
        host.retired = name in self._dead

        def start() -> None:
            if host.node is None and not host.retired:
                self._world.start(name)

        self._world.time.after(self._rng.uniform(0, 2), start)

    def _fits_budget(self, change: MembershipChange) -> bool:
        world, members = self._world, self._world.members()
        before = Counter(map(world.dc_of, members))
        after = Counter(world.dc_of(name) for name in members if name not in change.leaving)
        after.update(spec.dc for spec in change.joining)
        for dc, n in Counter(map(world.dc_of, world.replicas_of(b""))).items():
            grows = before[dc] == n < min(after[dc], DEFAULT_DC_REPLICAS_MAX)
            if after[dc] < n or (grows and (dc or len(change.joining) > 1)):
                return False
        return after.total() > 2 * len(self._options.expendable)

    def _check_budget(self, change: MembershipChange) -> None:
        world = self._world
        if any(spec.name in world.hosts for spec in change.joining):
            raise UnavailableError("another command took the name")
        if not self._fits_budget(change):
            raise StoreError("the change exceeds the fault budget")
        if (
            len(world.members()) == 2
            and not (change.leaving or world.config.replicas)
            and change.joining
        ):
            world.oracle.allow_quorum(QuorumConfig(3, 2, 2, world.config.quorum.mode))

    # ------------------------------------------------------------ Recovery

    def recover(self, *, may_shrink: bool = False) -> None:
        """Start the documented recovery of a healed cluster, once the running commands end."""
        if self._tasks or self._dead:
            commands = self._running()
            for task in commands if self._dead or not self._world.can_decide() else ():
                self._interrupt(task)
            self._spawn("# recovery", lambda: self._recover(commands, may_shrink))

    def _recover(self, commands: list[Task], may_shrink: bool) -> None:
        """Force-remove the dead nodes, and clean up. As the hints say, a failure is retried."""
        world, members = self._world, SimulatedMembers(self._deployment)
        if not world.driver.wait_until(lambda: all(task.done for task in commands), 5 * TIMEOUT_S):
            raise Violation(17, b"", "a command still blocks on a healed cluster")
        for _ in range(RECOVERY_ATTEMPTS):
            try:
                if dead := [name for name in self._dead if name in world.config.names]:
                    world.driver.sleep(2.0)  # until the nodes have noticed the state of their links
                    dead = [name for name in dead if name in world.config.names]
                if dead:
                    change = decommission_request(world.config, dead, gives_up=True, by_force=True)
                    if not (may_shrink or self._fits_budget(change)):
                        change = self._replacement(dead[0], gives_up=True, by_force=True)
                    members.cost(change)
                    plan = members.begin(change, timeout_s=TIMEOUT_S)
                    list(members.follow(change, plan, timeout_s=TIMEOUT_S))
                if not world.can_decide():
                    world.driver.sleep(2.0)
                    with self._deployment.lock() as cluster:
                        resume_change(cluster)  # as `kvctl up` does
                members.wait_and_finalize(timeout_s=TIMEOUT_S)
                if not world.can_decide():  # `kvctl up` keeps trying until the nodes are ready.
                    with self._deployment.lock() as cluster, cluster.admin() as nodes:
                        unblock_startup(cluster, nodes, nodes.names, cluster.notify)
                return
            except StoreError as error:
                world.record_step(f"# recovery failed: {(failure := error)!r}")
        raise Violation(41, b"", f"{failure.message} (hint: {failure.hint})")
