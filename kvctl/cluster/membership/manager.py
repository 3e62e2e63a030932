"""The entry point for `kvctl node`: bootstrap, decommission, replace and reweight nodes."""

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
"""The maximum time to wait for a membership change to complete."""
LOOK_INTERVAL_S = 0.2
SILENCE_S = 15.0
"""How long all nodes can be unresponsive during a change before that counts as an error.

Each query times out after one second, which every node can miss on a busy host.
"""
ELSEWHERE_S = 3.0
"""How long to wait for other data centers to learn of a completed change.

A partitioned data center learns of the change when it reconnects.
"""

NOTHING_LEFT = PlanAnswer(version="", epoch=0, moves=0, keys=0, bytes=0, shares={})
"""The plan to return if an earlier change has already removed all the requested nodes."""


class Members:
    """The membership operations of one cluster.

    Methods raise `ClusterNotFoundError` if the cluster does not exist.
    """

    def __init__(self, directory: ClusterDirectory, caller: Caller) -> None:
        self._directory = directory
        self._caller = caller

    @property
    def config(self) -> ClusterConfig:
        """The cluster's current configuration."""
        return self._directory.load()

    def changes(self) -> ChangesDocument:
        """Return the current change's progress and blockers. Raises `ClusterUnreachableError`."""
        with self._nodes() as nodes:
            return changes_document(nodes.ask_all(CHANGES, NoArguments()), nodes.names)

    def plan(self, wanted: WantedChange) -> PlanAnswer:
        """Return what a change would move, without starting it. Raises if the nodes reject it."""
        with self._nodes() as nodes:
            await_new_disks(nodes)
            plan = plan_change(nodes, wanted.request())
        return msgspec.structs.replace(plan, version=wanted.plan_version(plan.version))

    def cost(self, wanted: WantedChange) -> Cost:
        """Estimate the data loss from force-removing the leaving nodes.

        Raises `ClusterUnreachableError`.
        """
        with self._nodes() as nodes:
            return cost_of(nodes, wanted.leaving, self.config)

    def begin(
        self, wanted: WantedChange, *, version: str | None = None, timeout_s: float = 30.0
    ) -> PlanAnswer:
        """Wait for any change in progress, then begin this one. Streaming starts immediately.

        `version` is the version of a plan that the user reviewed. Raises the same errors as
        `propose.begin_change`, and `NameTakenError` if another change took a joining node's name.
        """
        admit_new_disks(self._directory, self._caller)
        if wanted.lost and version is None:  # any plan is outdated during another change
            self._give_up_blockers(wanted, timeout_s)
        has_notified = False
        for _ in looks(timeout_s, every_s=LOOK_INTERVAL_S):
            with self._held() as state:
                if self.changes().phase == "stable":
                    return self._begin_now(state, wanted, version, timeout_s)
            if not has_notified:
                self._caller.notify("waiting for another membership change to finish")
                has_notified = True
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
        names = {spec.name for spec in wanted.joining}
        if taken := sorted(names.intersection(held.config.names)):
            raise NameTakenError(f"node name already in use: {', '.join(taken)}")
        to_decommission = tuple(name for name in wanted.leaving if name in held.config.names)
        if wanted.leaving and not names and not to_decommission:
            return NOTHING_LEFT
        wanted = replace(wanted, leaving=to_decommission)
        try:
            return begin_change(held, wanted, version, timeout_s=timeout_s)
        except IN_DOUBT:
            self.leave_going(wanted)
            raise

    def carry_out(self, wanted: WantedChange, *, timeout_s: float) -> None:
        """Begin a change, and wait until it is complete.

        `timeout_s` limits only the wait for the change to begin. Issues a warning if force-removed
        nodes are still running or may hold the last copy of some data.
        """
        if wanted.gives_up:
            cost = self.cost(wanted)
            for message in filter(None, (cost.needless("lost=True"), *cost.warnings())):
                warnings.warn(message, stacklevel=3)
        plan = self.begin(wanted, timeout_s=timeout_s)
        for _ in self.follow(wanted, plan, timeout_s=MOVE_TIMEOUT_S):
            pass

    def follow(
        self, wanted: WantedChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        """Yield the change's progress until it completes, then stop the decommissioned nodes.

        Raises `TakenBackError` if the change was rolled back. The change continues in the
        background after `WaitTimeoutError` or `ClusterUnreachableError`, or if the caller stops
        iterating.
        """
        try:
            yield from self._until_done(wanted, begun, timeout_s=timeout_s)
        except (*IN_DOUBT, GeneratorExit):
            self.leave_going(wanted)
            raise

    def leave_going(self, wanted: WantedChange) -> None:
        """Stop waiting for a change, and leave a background process to finalize it."""
        if (wanted.joining or wanted.leaving) and self._directory.exists():
            see_members_through(self._directory)

    def resume(self) -> None:
        """Finalize a change whose command was killed, or start a background process to do so."""
        with self._held() as state:
            resume_change(state)

    def see_through(self, *, timeout_s: float) -> None:
        """Wait for the rebalance, then stop the decommissioned nodes. Raises `WaitTimeoutError`."""
        run = ClusterRun()
        with self._nodes() as nodes:
            for _ in looks(timeout_s, every_s=LOOK_INTERVAL_S):
                responses = nodes.told(CHANGES)
                newest = newest_of(responses)
                is_changing = are_voting(responses) or any(
                    response.pending for response in responses.values()
                )
                # Leave the lock free for the command that brings an unresponsive member back.
                undecided = undecided_joiners(nodes.names, responses, run)
                if newest is not None and not is_changing and not undecided:
                    with self._held() as state:
                        settle(state)
                        if newest.members.keys() >= set(state.config.names):
                            return
                        run = state.run
        raise _still_moving(timeout_s)

    def _until_done(
        self, wanted: WantedChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        stable_s: float | None = None
        before: dict[str, float] = {}
        with self._nodes() as nodes:
            dcs = concerned_centers(nodes, wanted.request())
            for _ in looks(timeout_s, every_s=LOOK_INTERVAL_S):
                responses = _heard(nodes)
                if not before and (newest := newest_of(responses)) and newest.pending:
                    before = newest.capacities
                document = changes_document(responses, nodes.names)
                yield document
                if not begun.alters:
                    return
                if document.epoch > begun.epoch and document.phase == "stable":
                    stable_s = stable_s or time.monotonic()
                    behind = {nodes.centers[blocker.node] for blocker in document.blocked_by}
                    is_late = time.monotonic() - stable_s > ELSEWHERE_S
                    if not behind or (is_late and behind.isdisjoint(dcs)):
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

        Raises the same errors as `cancel.roll_back`.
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
        """Mark dead nodes as lost right away, because a change in progress may wait for them."""
        names = wanted.lost
        with self._held() as state, self._nodes() as nodes:
            responses = nodes.told(CHANGES)
            newest = newest_of(responses)
            if newest is None or not newest.pending:
                return
            if not set(names) <= newest.members.keys() - responses.keys():
                return
            if wanted.by_force:
                force_lost(state, nodes, names)
            else:
                declare_lost(state, nodes, names, timeout_s=timeout_s)
        self._caller.notify(
            f"marked {', '.join(names)} as permanently lost; if this command fails, run it again "
            "to finish the removal"
        )


def _heard(nodes: NodeCommands) -> dict[str, ChangesAnswer]:
    """Return the nodes' reports on the current change, waiting until at least one responds.

    Raises `ClusterUnreachableError` if none responds within `UNRESPONSIVE_TIMEOUT_S`.
    """
    for _ in looks(SILENCE_S, every_s=LOOK_INTERVAL_S):
        if responses := nodes.told(CHANGES):
            return responses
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
