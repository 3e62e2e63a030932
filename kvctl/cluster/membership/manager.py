"""The entry point for `kvctl node`: bootstrap, decommission, replace and reweight nodes."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import replace

import msgspec

from kvctl.cluster.membership.cancel import roll_back
from kvctl.cluster.membership.data_loss import estimate_data_loss
from kvctl.cluster.membership.finalize import finalize_change, resume_change, undecided_joiners
from kvctl.cluster.membership.progress import are_voting, changes_document, newest_response
from kvctl.cluster.membership.propose import (
    INDETERMINATE_ERRORS,
    affected_dcs,
    begin_change,
    declare_lost,
    force_lost,
    plan_change,
)
from kvctl.cluster.membership.restore_votes import admit_new_disks, await_new_disks
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.processes.spawn import spawn_membership_finalizer
from kvctl.cluster.state.locked_state import LockedState, lock_cluster
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.engine.caller import Caller
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.data_loss import DataLossEstimate
from kvctl.engine.execute_change import execute_change
from kvctl.errors import ClusterUnreachableError, NameTakenError, TakenBackError, WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.processes.polling import poll
from kvctl.schemas.cluster import ChangesDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer, NoArguments, PlanAnswer

POLL_INTERVAL_S = 0.2
FIRST_POLL_INTERVAL_S = 0.02
UNRESPONSIVE_TIMEOUT_S = 15.0
"""How long all nodes can be unresponsive during a change before that counts as an error.

Each query times out after one second, which every node can miss on a busy host.
"""
REMOTE_DC_TIMEOUT_S = 3.0
"""How long to wait for other data centers to learn of a completed change.

A partitioned data center learns of the change when it reconnects.
"""

EMPTY_PLAN = PlanAnswer(version="", epoch=0, moves=0, keys=0, bytes=0, shares={})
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
        with self._admin_client() as nodes:
            return changes_document(nodes.query_all(CHANGES, NoArguments()), nodes.names)

    def plan(self, wanted: MembershipChange) -> PlanAnswer:
        """Return what a change would move, without starting it. Raises if the nodes reject it."""
        with self._admin_client() as nodes:
            await_new_disks(nodes)
            plan = plan_change(nodes, wanted.request())
        return msgspec.structs.replace(plan, version=wanted.plan_version(plan.version))

    def cost(self, wanted: MembershipChange) -> DataLossEstimate:
        """Estimate the data loss from force-removing the leaving nodes.

        Raises `ClusterUnreachableError`.
        """
        with self._admin_client() as nodes:
            return estimate_data_loss(nodes, wanted.leaving, self.config)

    def begin(
        self, wanted: MembershipChange, *, version: str | None = None, timeout_s: float = 30.0
    ) -> PlanAnswer:
        """Wait for any change in progress, then begin this one. Streaming starts immediately.

        `version` is the version of a plan that the user reviewed. Raises the same errors as
        `propose.begin_change`, and `NameTakenError` if another change took a joining node's name.
        """
        admit_new_disks(self._directory, self._caller)
        if wanted.lost and version is None:  # any plan is outdated during another change
            self._mark_blockers_lost(wanted, timeout_s)
        has_notified = False
        for _ in poll(timeout_s, every_s=POLL_INTERVAL_S):
            with self._lock() as state:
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
        self, state: LockedState, change: MembershipChange, version: str | None, timeout_s: float
    ) -> PlanAnswer:
        finalize_change(state)
        names = {spec.name for spec in change.joining}
        if taken := sorted(names.intersection(state.config.names)):
            raise NameTakenError(f"node name already in use: {', '.join(taken)}")
        to_decommission = tuple(name for name in change.leaving if name in state.config.names)
        if change.leaving and not names and not to_decommission:
            return EMPTY_PLAN
        change = replace(change, leaving=to_decommission)
        try:
            return begin_change(state, change, version, timeout_s=timeout_s)
        except INDETERMINATE_ERRORS:
            self.detach(change)
            raise

    def execute(self, wanted: MembershipChange, *, timeout_s: float) -> None:
        """Begin a change, and wait until it is complete.

        `timeout_s` limits only the wait for the change to begin. Issues a warning if force-removed
        nodes are still running or may hold the last copy of some data.
        """
        execute_change(self, wanted, timeout_s=timeout_s, stacklevel=3)

    def follow(
        self, wanted: MembershipChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        """Yield the change's progress until it completes, then stop the decommissioned nodes.

        Raises `TakenBackError` if the change was rolled back. The change continues in the
        background after `WaitTimeoutError` or `ClusterUnreachableError`, or if the caller stops
        iterating.
        """
        try:
            yield from self._until_done(wanted, begun, timeout_s=timeout_s)
        except (*INDETERMINATE_ERRORS, GeneratorExit):
            self.detach(wanted)
            raise

    def detach(self, wanted: MembershipChange) -> None:
        """Stop waiting for a change, and leave a background process to finalize it."""
        if (wanted.joining or wanted.leaving) and self._directory.exists():
            spawn_membership_finalizer(self._directory)

    def resume(self) -> None:
        """Finalize a change whose command was killed, or start a background process to do so."""
        with self._lock() as state:
            resume_change(state)

    def wait_and_finalize(self, *, timeout_s: float) -> None:
        """Wait for the rebalance, then stop the decommissioned nodes. Raises `WaitTimeoutError`."""
        run = ClusterRun()
        with self._admin_client() as nodes:
            for _ in poll(timeout_s, every_s=POLL_INTERVAL_S, first_s=FIRST_POLL_INTERVAL_S):
                responses = nodes.broadcast(CHANGES)
                newest = newest_response(responses)
                is_changing = are_voting(responses) or any(
                    response.pending for response in responses.values()
                )
                # Leave the lock free for the command that brings an unresponsive member back.
                undecided = undecided_joiners(nodes.names, responses, run)
                if newest is not None and not is_changing and not undecided:
                    with self._lock() as state:
                        finalize_change(state)
                        if newest.members.keys() >= set(state.config.names):
                            return
                        run = state.run
        raise _rebalance_timeout_error(timeout_s)

    def _until_done(
        self, change: MembershipChange, plan: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        stable_s: float | None = None
        before: dict[str, float] = {}
        with self._admin_client() as nodes:
            dcs = affected_dcs(nodes, change.request())
            for _ in poll(timeout_s, every_s=POLL_INTERVAL_S, first_s=FIRST_POLL_INTERVAL_S):
                responses = _query_changes(nodes)
                if not before and (newest := newest_response(responses)) and newest.pending:
                    before = newest.capacities
                document = changes_document(responses, nodes.names)
                yield document
                if not plan.alters:
                    return
                if document.epoch > plan.epoch and document.phase == "stable":
                    stable_s = stable_s or time.monotonic()
                    behind = {nodes.dcs[blocker.node] for blocker in document.blocked_by}
                    is_late = time.monotonic() - stable_s > REMOTE_DC_TIMEOUT_S
                    if not behind or (is_late and behind.isdisjoint(dcs)):
                        break
            else:
                raise _rebalance_timeout_error(timeout_s)
        self.wait_and_finalize(timeout_s=timeout_s)
        if change.was_rolled_back(self.config, before):
            raise TakenBackError(
                "the membership change was rolled back",
                hint="run `kvctl events --kind change_taken_back` to see why",
            )

    def cancel(self, *, timeout_s: float = 30.0) -> None:
        """Roll back the change in progress and remove the nodes that were joining.

        Raises the same errors as `cancel.roll_back`.
        """
        admit_new_disks(self._directory, self._caller)
        run = (
            Registry(self._directory.home)
            .read(self._directory.name)
            .for_cluster(self.config.cluster_id)
        )
        with self._admin_client() as nodes:
            roll_back(nodes, run, self._caller.notify, timeout_s=timeout_s)
        self.wait_and_finalize(timeout_s=timeout_s)

    def _lock(self) -> AbstractContextManager[LockedState]:
        return lock_cluster(self._directory, self._caller)

    def _admin_client(self) -> AdminClient:
        return AdminClient(self._directory, self._directory.load())

    def _mark_blockers_lost(self, change: MembershipChange, timeout_s: float) -> None:
        """Mark dead nodes as lost right away, because a change in progress may wait for them."""
        names = change.lost
        with self._lock() as state, self._admin_client() as nodes:
            responses = nodes.broadcast(CHANGES)
            newest = newest_response(responses)
            if newest is None or not newest.pending:
                return
            if not set(names) <= newest.members.keys() - responses.keys():
                return
            if change.by_force:
                force_lost(state, nodes, names)
            else:
                declare_lost(state, nodes, names, timeout_s=timeout_s)
        self._caller.notify(
            f"marked {', '.join(names)} as permanently lost; if this command fails, run it again "
            "to finish the removal"
        )

    # Names from earlier releases
    carry_out = execute
    leave_going = detach
    see_through = wait_and_finalize


def _query_changes(nodes: AdminClient) -> dict[str, ChangesAnswer]:
    """Return the nodes' reports on the current change, waiting until at least one responds.

    Raises `ClusterUnreachableError` if none responds within `UNRESPONSIVE_TIMEOUT_S`.
    """
    for _ in poll(UNRESPONSIVE_TIMEOUT_S, every_s=POLL_INTERVAL_S):
        if responses := nodes.broadcast(CHANGES):
            return responses
    raise ClusterUnreachableError(
        f"no node has responded for {UNRESPONSIVE_TIMEOUT_S:g} s",
        hint="run `kvctl status` to check the nodes and `kvctl up` to start them; the membership "
        "change resumes once they are running",
    )


def _rebalance_timeout_error(timeout_s: float) -> WaitTimeoutError:
    return WaitTimeoutError(
        f"the rebalance is still in progress after {timeout_s:g} s",
        hint="run `kvctl node changes --watch` to follow it; it continues in the background",
    )
