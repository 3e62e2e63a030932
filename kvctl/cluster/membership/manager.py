"""The entry point for `kvctl node`: bootstrap, decommission, replace and reweight nodes."""

import math
from collections.abc import Iterator, Sequence

import msgspec

from kvctl.cluster.membership.blocking import open_removals, release_nodes
from kvctl.cluster.membership.cancel import opposite_change, roll_back
from kvctl.cluster.membership.deployment import Deployment, LockedDeployment
from kvctl.cluster.membership.finalize import finalize_change, resume_change, undecided_joiners
from kvctl.cluster.membership.local_deployment import LocalDeployment
from kvctl.cluster.membership.lost_nodes import (
    declare_lost,
    lost_member_hint,
    marked_lost_message,
    require_quorum,
)
from kvctl.cluster.membership.overruling import (
    among_members,
    check_overruling,
    find_overruling,
    give_up_unknown_joiners,
    overrule,
    reject_overruling,
)
from kvctl.cluster.membership.progress import (
    are_voting,
    best_informed,
    changes_document,
    is_partway,
    newest_response,
    straggler_notes,
)
from kvctl.cluster.membership.propose import (
    INDETERMINATE_ERRORS,
    affected_dcs,
    begin_change,
    plan_change,
)
from kvctl.cluster.membership.removal_impact import estimate_data_loss
from kvctl.cluster.membership.restore_votes import Responses, admit_new_disks, await_new_disks
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.process_registry import ChangeRecord, ClusterRun
from kvctl.engine.caller import Caller
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.execute_change import REBALANCE_TIMEOUT_S, execute_change
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.errors import (
    ClusterUnreachableError,
    ContradictionError,
    NameTakenError,
    TakenBackError,
    WaitTimeoutError,
)
from kvctl.paths import ClusterDirectory
from kvctl.schemas.cluster import ChangesDocument
from kvctl.text.node_names import sort_names
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import StoreError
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
STRAGGLER_NOTE_S = 5.0
"""How long a member can lag behind a change before it is reported."""

_PARTWAY_HINT = Advice("run {} to finish the rollback", ("node", "cancel"))

EMPTY_PLAN = PlanAnswer(version="", epoch=0, moves=0, keys=0, bytes=0, shares={}, alters=False)
"""The plan to return if an earlier change has already removed all the requested nodes."""


class NotStartedError(WaitTimeoutError):
    """A change timed out behind another one, so it was never proposed and cannot take effect."""

    kind = WaitTimeoutError.kind


class Members:
    """The membership operations of one cluster.

    Methods raise `ClusterNotFoundError` if the cluster does not exist.
    """

    def __init__(self, directory: ClusterDirectory, caller: Caller) -> None:
        self._cluster: Deployment = LocalDeployment(directory, caller)

    @property
    def config(self) -> ClusterConfig:
        """The cluster's current configuration."""
        return self._cluster.config

    def changes(self) -> ChangesDocument:
        """Return the current change's progress and blockers. Raises `ClusterUnreachableError`."""
        with self._cluster.admin() as nodes:
            return changes_document(nodes.query_all(CHANGES, NoArguments()), nodes.names)

    def plan(self, wanted: MembershipChange) -> PlanAnswer:
        """Return what a change would move, without starting it. Raises if it could not start."""
        with self._cluster.admin() as nodes:
            if overruling := find_overruling(self._cluster, nodes, wanted):
                plan = overruling.plan(self._cluster, nodes)
                check_overruling(self._cluster, overruling, wanted)
            else:
                await_new_disks(self._cluster, nodes)
                plan = plan_change(self._cluster, nodes, wanted.request())
                if wanted.lost and not wanted.by_force:
                    require_quorum(nodes, wanted.lost)
        return msgspec.structs.replace(plan, version=wanted.plan_version(plan.version))

    def cost(self, wanted: MembershipChange) -> DataLossEstimate:
        """Estimate the data loss from force-removing the leaving nodes.

        Raises `ClusterUnreachableError`.
        """
        with self._cluster.admin() as nodes:
            cost = estimate_data_loss(nodes, wanted.leaving, self.config)
            overruling = find_overruling(self._cluster, nodes, wanted)
        if overruling:  # It always needs force, and keeps the other side's disks for recovery.
            return cost._replace(details=(*cost.details, overruling.warning))
        cost = cost._replace(has_last_copies=self._cluster.has_last_copies(wanted.leaving))
        if cost.has_last_copies and self._cluster.keeps_acknowledged_writes(wanted.leaving):
            return cost._replace(is_unacknowledged=True)
        return cost

    def begin(
        self, wanted: MembershipChange, *, version: str | None = None, timeout_s: float = 30.0
    ) -> PlanAnswer:
        """Wait for any change in progress, then begin this one. Streaming starts immediately.

        `version` is the version of a plan that the user reviewed. Raises the same errors as
        `propose.begin_change`, and `NameTakenError` if another change took a joining node's name.
        """
        self._cluster.reject_other_releases()
        if wanted.lost and self._cluster.removals:
            with self._cluster.lock() as cluster:
                if overrule(cluster, wanted, version, timeout_s=timeout_s):
                    version = None  # It has been checked, and the topology has changed since.
        admit_new_disks(self._cluster)
        if wanted.lost and version is None:  # any plan is outdated during another change
            self._mark_blockers_lost(wanted, timeout_s)
        has_notified = False
        for _ in self._cluster.poll(timeout_s, every_s=POLL_INTERVAL_S):
            with self._cluster.lock() as cluster:
                with cluster.admin() as nodes:
                    responses = nodes.query_all(CHANGES, NoArguments())
                if changes_document(responses, nodes.names).phase == "stable":
                    return self._begin_now(cluster, wanted, version, timeout_s)
                release_nodes(cluster, responses)
            if not has_notified:
                self._cluster.notify("waiting for another membership change to finish")
                has_notified = True
        raise NotStartedError(
            f"another membership change is still in progress after {timeout_s:g} s; the requested "
            "change was not started",
            hint=Advice(
                "run {} to see what is blocking it, or {} to roll it back",
                ("node", "changes"),
                ("node", "cancel"),
            ),
        )

    def _begin_now(
        self,
        cluster: LockedDeployment,
        change: MembershipChange,
        version: str | None,
        timeout_s: float,
        undoes: ChangeRecord | None = None,
    ) -> PlanAnswer:
        finalize_change(cluster)
        names = {spec.name for spec in change.joining}
        if taken := sort_names(names.intersection(cluster.config.names)):
            raise NameTakenError(f"node name already in use: {', '.join(taken)}")
        leaving = change.leaving
        newest = self._newest()
        reject_overruling(cluster, change)
        change = among_members(change, newest, cluster.config.names)
        if leaving and not names and not change.leaving:
            give_up_unknown_joiners(cluster, leaving, newest, by_force=change.by_force)
            _await_cleanup(cluster, leaving, timeout_s)
            return EMPTY_PLAN
        try:
            return begin_change(cluster, change, version, timeout_s=timeout_s, undoes=undoes)
        except INDETERMINATE_ERRORS:
            self.detach(change)
            raise

    def execute(self, wanted: MembershipChange, *, timeout_s: float) -> None:
        """Begin a change, and wait until it is complete.

        `timeout_s` limits only the wait for the change to begin. Raises `ContradictionError` if
        the last copy of some data may be discarded, unless the change is forced.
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
        if wanted.joining or wanted.leaving or wanted.capacities:
            self._cluster.spawn_finalizer()

    def resume(self) -> None:
        """Finalize a change whose command was killed, or start a background process to do so."""
        self._cluster.reject_other_releases()
        with self._cluster.lock() as cluster:
            resume_change(cluster)

    def wait_and_finalize(self, *, timeout_s: float) -> None:
        """Wait for the rebalance, then stop the decommissioned nodes. Raises `WaitTimeoutError`."""
        run = ClusterRun()
        with self._cluster.admin() as nodes:
            for _ in self._cluster.poll(
                timeout_s, every_s=POLL_INTERVAL_S, first_s=FIRST_POLL_INTERVAL_S
            ):
                responses = nodes.broadcast(CHANGES)
                newest = newest_response(responses)
                is_changing = are_voting(responses) or any(
                    response.pending for response in responses.values()
                )
                # Leave the lock free for the command that brings an unresponsive member back.
                undecided = undecided_joiners(nodes.names, responses, run)
                if newest is not None and not is_changing and not undecided:
                    with self._cluster.lock() as cluster:
                        finalize_change(cluster)
                        if newest.members.keys() >= set(cluster.config.names):
                            return
                        run = cluster.run
                self._release_lapsed_blocks(responses)
        raise _rebalance_timeout_error(self._cluster, timeout_s)

    def _until_done(
        self, change: MembershipChange, plan: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        stable_s: float | None = None
        before: dict[str, float] = {}
        notes_due_s: dict[str, float] = {}
        with self._cluster.admin() as nodes:
            dcs = affected_dcs(nodes, change.request())
            for _ in self._cluster.poll(
                timeout_s, every_s=POLL_INTERVAL_S, first_s=FIRST_POLL_INTERVAL_S
            ):
                responses = _query_changes(self._cluster, nodes)
                if not before and (newest := newest_response(responses)) and newest.pending:
                    before = newest.capacities
                document = changes_document(responses, nodes.names)
                yield document
                if not plan.alters:
                    return
                self._release_lapsed_blocks(responses)
                notes_due_s = _report_stragglers(self._cluster, responses, notes_due_s)
                if document.epoch > plan.epoch and document.phase == "stable":
                    stable_s = stable_s or self._cluster.monotonic()
                    behind = {nodes.dcs[blocker.node] for blocker in document.blocked_by}
                    is_late = self._cluster.monotonic() - stable_s > REMOTE_DC_TIMEOUT_S
                    if not behind or (is_late and behind.isdisjoint(dcs)):
                        break
            else:
                raise _rebalance_timeout_error(self._cluster, timeout_s)
        self.wait_and_finalize(timeout_s=timeout_s)
        record = self._cluster.run.change
        if record and record.epoch == plan.epoch and is_partway(record, self._newest()):
            raise TakenBackError(
                "the membership change was stopped after some of its steps",
                hint=Advice.join(
                    Advice("run {} to see why", ("events", "--kind", "change_taken_back")),
                    _PARTWAY_HINT,
                ),
            )
        if change.was_rolled_back(self.config, before):
            raise TakenBackError(
                "the membership change was rolled back",
                hint=Advice("run {} to see why", ("events", "--kind", "change_taken_back")),
            )

    def cancel(self, *, timeout_s: float = 30.0) -> None:
        """Roll back the change in progress and remove the nodes that were joining.

        Steps that have completed are undone by streaming their data back. Raises the same errors
        as `cancel.roll_back`, and those of `begin` if completed steps cannot be undone yet.
        """
        self._cluster.reject_other_releases()
        admit_new_disks(self._cluster)
        with self._cluster.admin() as nodes:
            roll_back(self._cluster, nodes, timeout_s=timeout_s)
        self.wait_and_finalize(timeout_s=timeout_s)
        record = self._cluster.run.change
        try:
            while self._undo_completed_steps(timeout_s):
                pass
        except StoreError as error:
            self._cluster.notify("the change is only partly rolled back")
            error.advice = Advice.join(error.advice, _PARTWAY_HINT)
            raise
        if record and (gone := sort_names(record.shares_before.keys() - self.config.names)):
            raise ContradictionError(
                f"the change is only partly rolled back: {', '.join(gone)} had already left",
                hint=Advice("run {} to restore the original size", ("node", "add", *gone)),
            )
        lost = self._newest().lost
        for name in lost:
            self._cluster.notify(f"{name} is still marked as lost; {lost_member_hint(name, lost)}")

    def _undo_completed_steps(self, timeout_s: float) -> bool:
        """Run an opposite change if the last one stopped partway. Return False if it did not."""
        with self._cluster.lock() as cluster:
            record, newest = cluster.run.change, self._newest()
            if record is None or not is_partway(record, newest):
                return False
            cluster.notify("streaming data back to undo the steps that had completed")
            change = opposite_change(record, newest, cluster.config.quorum.n)
            plan = self._begin_now(cluster, change, None, timeout_s, undoes=record)
        for _ in self.follow(change, plan, timeout_s=REBALANCE_TIMEOUT_S):
            pass
        return plan.alters

    def _newest(self) -> ChangesAnswer:
        with self._cluster.admin() as nodes:
            responses = _query_changes(self._cluster, nodes)
        return responses[best_informed(responses)[0]]

    def _release_lapsed_blocks(self, responses: Responses) -> None:
        """Release the nodes whose removal came to nothing, since a rebalance may wait for them."""
        if not any(response.blocked for response in responses.values()):
            return
        removals = self._cluster.removals
        if open_removals(removals, self.config.names, responses) != removals:
            with self._cluster.lock() as cluster, cluster.admin() as nodes:
                release_nodes(cluster, nodes.broadcast(CHANGES))  # The record may be newer by now.

    def _mark_blockers_lost(self, change: MembershipChange, timeout_s: float) -> None:
        """Mark dead nodes as lost right away, because a change in progress may wait for them."""
        with self._cluster.lock() as cluster, cluster.admin() as nodes:
            responses = nodes.broadcast(CHANGES)
            newest = newest_response(responses)
            names = [name for name in change.lost if name in cluster.config.names]
            if not (names and newest and newest.pending) or responses.keys() & names:
                return
            reject_overruling(cluster, change)
            declare_lost(cluster, names, by_force=change.by_force, timeout_s=timeout_s)
        self._cluster.notify(marked_lost_message(names))


def _report_stragglers(
    cluster: Deployment, responses: Responses, due_s: dict[str, float]
) -> dict[str, float]:
    """Report each member that keeps lagging, once. Return when each current note is due."""
    now_s = cluster.monotonic()
    due_s = {note: due_s.get(note, now_s + STRAGGLER_NOTE_S) for note in straggler_notes(responses)}
    for note in due_s:
        if now_s >= due_s[note]:
            cluster.notify(note)
            due_s[note] = math.inf
    return due_s


def _await_cleanup(cluster: LockedDeployment, names: Sequence[str], timeout_s: float) -> None:
    """Wait until these non-members have been discarded. Raises `WaitTimeoutError`."""
    for _ in cluster.poll(timeout_s):
        if set(names).isdisjoint(cluster.config.names):
            cluster.notify(f"removed {', '.join(names)}")
            return
        finalize_change(cluster, abandoned=names)
    raise WaitTimeoutError(
        f"the nodes did not confirm the removal of {', '.join(names)} within {timeout_s:g} s",
        hint=Advice("run {} to check for down nodes, then try again", ("status",)),
    )


def _query_changes(cluster: Deployment, nodes: AdminClient) -> dict[str, ChangesAnswer]:
    """Return the nodes' reports on the current change, waiting until at least one responds.

    Raises `ClusterUnreachableError` if none responds within `UNRESPONSIVE_TIMEOUT_S`.
    """
    for _ in cluster.poll(UNRESPONSIVE_TIMEOUT_S, every_s=POLL_INTERVAL_S):
        if responses := nodes.broadcast(CHANGES):
            return responses
    raise ClusterUnreachableError(
        f"no node has responded for {UNRESPONSIVE_TIMEOUT_S:g} s",
        hint=Advice(
            "run {} to check the nodes and {} to start them; the membership change resumes "
            "once they are running",
            ("status",),
            ("up",),
        ),
    )


def _rebalance_timeout_error(cluster: Deployment, timeout_s: float) -> WaitTimeoutError:
    return WaitTimeoutError(
        f"the rebalance is still in progress after {timeout_s:g} s{cluster.timeout_clause()}",
        hint=Advice(
            "run {} to follow it; it continues in the background", ("node", "changes", "--watch")
        ),
    )
