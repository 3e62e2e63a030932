"""The members of one cluster: the front door of `kvctl node`."""

from __future__ import annotations

import time
import warnings
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import replace

import msgspec

from kvctl.cluster.membership.cancel import roll_back
from kvctl.cluster.membership.change_request import WantedChange
from kvctl.cluster.membership.data_loss import Cost, cost_of
from kvctl.cluster.membership.finalize import resume_change, settle, undecided_joiners
from kvctl.cluster.membership.progress import are_voting, changes_document, newest_of
from kvctl.cluster.membership.propose import (
    IN_DOUBT,
    begin_change,
    concerned_centers,
    declare_lost,
    force_lost,
    plan_change,
)
from kvctl.cluster.membership.readmit import admit_new_disks, await_new_disks
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.cluster.processes.spawn import see_members_through
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import HeldState, hold
from kvctl.cluster.state.registry import ClusterRun, Registry
from kvctl.errors import ClusterUnreachableError, NameTakenError, TakenBackError, WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.schemas.cluster import ChangesDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer, NoArguments, PlanAnswer

MOVE_TIMEOUT_S = 600.0
"""How long a change of members may take."""
LOOK_INTERVAL_S = 0.2
SILENCE_S = 15.0
"""How long all nodes may be silent amid a change before that is an error: each is given a second to
answer, and on a busy machine that can be too short for all of them."""
ELSEWHERE_S = 3.0
"""How long a change that is through waits for other data centers to hear of it. One that is cut off
hears of it when it is back."""

NOTHING_LEFT = PlanAnswer(version="", epoch=0, moves=0, keys=0, bytes=0, shares={})
"""The plan where the change that came first has removed all that was to leave."""


class Members:
    """Who belongs to a cluster. Every method raises `ClusterNotFoundError` if there is none."""

    def __init__(self, directory: ClusterDirectory, caller: Caller) -> None:
        self._directory = directory
        self._caller = caller

    @property
    def config(self) -> ClusterConfig:
        """The cluster as it is now."""
        return self._directory.load()

    def changes(self) -> ChangesDocument:
        """What changes now, and who holds it up. Raises `ClusterUnreachableError`."""
        with self._nodes() as nodes:
            return changes_document(nodes.ask_all(CHANGES, NoArguments()), nodes.names)

    def plan(self, wanted: WantedChange) -> PlanAnswer:
        """What a change would move. Changes nothing. Raises what the nodes refuse with."""
        with self._nodes() as nodes:
            await_new_disks(nodes)
            plan = plan_change(nodes, wanted.request())
        return msgspec.structs.replace(plan, version=wanted.plan_version(plan.version))

    def cost(self, wanted: WantedChange) -> Cost:
        """What it costs if nobody waits for the data of those who leave. Raises as `cost_of`."""
        with self._nodes() as nodes:
            return cost_of(nodes, wanted.leaving, self.config)

    def begin(
        self, wanted: WantedChange, *, version: str | None = None, timeout_s: float = 30.0
    ) -> PlanAnswer:
        """Begin a change, after the one that is under way; partitions move from now on.

        `version`: that of a plan that was looked at. Raises as `beginning.begin_change`, and
        `NameTakenError` if another change took the name of a server that is to join.
        """
        admit_new_disks(self._directory, self._caller)
        if wanted.lost and version is None:  # amid another change, every plan is outdated
            self._give_up_blockers(wanted, timeout_s)
        is_told = False
        for _ in looks(timeout_s, every_s=LOOK_INTERVAL_S):
            with self._held() as held:
                if self.changes().phase == "stable":
                    return self._begin_now(held, wanted, version, timeout_s)
            if not is_told:
                self._caller.notify("waiting for another membership change to finish")
                is_told = True
        raise WaitTimeoutError(
            f"another membership change is still in progress after {timeout_s:g} s; the requested "
            "change was not started",
            hint="run `kvctl node changes` to see what is blocking it, or `kvctl node cancel` to "
            "roll it back",
        )

    def _begin_now(
        self, held: HeldState, wanted: WantedChange, version: str | None, timeout_s: float
    ) -> PlanAnswer:
        settle(held)
        names = {one.name for one in wanted.joining}
        if taken := sorted(names.intersection(held.config.names)):
            raise NameTakenError(f"node name already in use: {', '.join(taken)}")
        still_there = tuple(name for name in wanted.leaving if name in held.config.names)
        if wanted.leaving and not names and not still_there:
            return NOTHING_LEFT
        wanted = replace(wanted, leaving=still_there)
        try:
            return begin_change(held, wanted, version, timeout_s=timeout_s)
        except IN_DOUBT:
            self.leave_going(wanted)
            raise

    def carry_out(self, wanted: WantedChange, *, timeout_s: float) -> None:
        """A whole change: begin it, and wait until it is through.

        `timeout_s` bounds its beginning. Warns if those who leave for good could hand over what
        they have, or may have the last copies of something.
        """
        if wanted.gives_up:
            cost = self.cost(wanted)
            for sentence in filter(None, (cost.needless("lost=True"), *cost.warnings())):
                warnings.warn(sentence, stacklevel=3)
        begun = self.begin(wanted, timeout_s=timeout_s)
        for _ in self.follow(wanted, begun, timeout_s=MOVE_TIMEOUT_S):
            pass

    def follow(
        self, wanted: WantedChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        """What is pending, again and again, until nothing is; then who has left is ended.

        Raises `TakenBackError` if the change was cancelled. `WaitTimeoutError` and
        `ClusterUnreachableError` say that it goes on, as it does when nobody listens any more.
        """
        try:
            yield from self._until_done(wanted, begun, timeout_s=timeout_s)
        except (*IN_DOUBT, GeneratorExit):
            self.leave_going(wanted)
            raise

    def leave_going(self, wanted: WantedChange) -> None:
        """Wait for a change no longer: a process that is left behind ends who has left."""
        if (wanted.joining or wanted.leaving) and self._directory.exists():
            see_members_through(self._directory)

    def resume(self) -> None:
        """Tidy up after a change whose command was killed, or leave a process that sees to it."""
        with self._held() as held:
            resume_change(held)

    def see_through(self, *, timeout_s: float) -> None:
        """Wait until nothing moves, and end who has left. Raises `WaitTimeoutError`."""
        run = ClusterRun()
        with self._nodes() as nodes:
            for _ in looks(timeout_s, every_s=LOOK_INTERVAL_S):
                answers = nodes.told(CHANGES)
                newest = newest_of(answers)
                moves = are_voting(answers) or any(one.pending for one in answers.values())
                # Leave the lock free for the command that brings an unresponsive member back.
                undecided = undecided_joiners(nodes.names, answers, run)
                if newest is not None and not moves and not undecided:
                    with self._held() as held:
                        settle(held)
                        if newest.members.keys() >= set(held.config.names):
                            return
                        run = held.run
        raise _still_moving(timeout_s)

    def _until_done(
        self, wanted: WantedChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        stable_s: float | None = None
        before: dict[str, float] = {}
        with self._nodes() as nodes:
            centers = concerned_centers(nodes, wanted.request())
            for _ in looks(timeout_s, every_s=LOOK_INTERVAL_S):
                answers = _heard(nodes)
                if not before and (newest := newest_of(answers)) and newest.pending:
                    before = newest.capacities
                document = changes_document(answers, nodes.names)
                yield document
                if not begun.alters:
                    return
                if document.epoch > begun.epoch and document.phase == "stable":
                    stable_s = stable_s or time.monotonic()
                    behind = {nodes.centers[one.node] for one in document.blocked_by}
                    is_late = time.monotonic() - stable_s > ELSEWHERE_S
                    if not behind or (is_late and behind.isdisjoint(centers)):
                        break
            else:
                raise _still_moving(timeout_s)
        self.see_through(timeout_s=timeout_s)
        if wanted.was_taken_back(self.config, before):
            raise TakenBackError(
                "the membership change was rolled back",
                hint="run `kvctl events --kind change_taken_back` to see why",
            )

    def cancel(self, *, timeout_s: float = 30.0) -> None:
        """Roll back the change in progress and remove the nodes that were joining.

        Raises the same errors as `canceling.roll_back`.
        """
        admit_new_disks(self._directory, self._caller)
        run = Registry(self._directory.home).read(self._directory.name).of(self.config.cluster_id)
        with self._nodes() as nodes:
            roll_back(nodes, run, self._caller.notify, timeout_s=timeout_s)
        self.see_through(timeout_s=timeout_s)

    def _held(self) -> AbstractContextManager[HeldState]:
        return hold(self._directory, self._caller)

    def _nodes(self) -> NodeCommands:
        return NodeCommands(self._directory, self._directory.load())

    def _give_up_blockers(self, wanted: WantedChange, timeout_s: float) -> None:
        """Give up dead members at once if a change is under way: it may wait for them for ever."""
        names = wanted.lost
        with self._held() as held, self._nodes() as nodes:
            answers = nodes.told(CHANGES)
            newest = newest_of(answers)
            if newest is None or not newest.pending:
                return
            if not set(names) <= newest.members.keys() - answers.keys():
                return
            if wanted.by_force:
                force_lost(held, nodes, names)
            else:
                declare_lost(held, nodes, names, timeout_s=timeout_s)
        self._caller.notify(
            f"marked {', '.join(names)} as permanently lost; if this command fails, run it again "
            "to finish the removal"
        )


def _heard(nodes: NodeCommands) -> dict[str, ChangesAnswer]:
    """What the nodes say of the change that is under way.

    Waits until one of them answers. Raises `ClusterUnreachableError` if none does for long.
    """
    for _ in looks(SILENCE_S, every_s=LOOK_INTERVAL_S):
        if answers := nodes.told(CHANGES):
            return answers
    raise ClusterUnreachableError(
        f"no node has responded for {SILENCE_S:g} s",
        hint="run `kvctl status` to check the nodes and `kvctl up` to start them; the membership "
        "change resumes once they are running",
    )


def _still_moving(timeout_s: float) -> WaitTimeoutError:
    return WaitTimeoutError(
        f"the rebalance is still in progress after {timeout_s:g} s",
        hint="run `kvctl node changes --watch` to follow it; it continues in the background",
    )
