"""The `Membership` of a simulated cluster."""

from collections.abc import Iterator

from msgspec.structs import replace

from kvctl.cluster.membership.progress import changes_document
from kvctl.cluster.membership.removal_impact import count_lost_ranges
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.execute_change import REBALANCE_TIMEOUT_S
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.errors import ContradictionError, WaitTimeoutError
from kvctl.extensions.lab.engine.step_driver import StepDriver
from kvctl.schemas.cluster import ChangesDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.config.write_quorums import WriteQuorums
from kvctl_node.protocol.admin_messages import CHANGES, NoArguments, PlanAnswer


class LabMembership:
    """Membership changes as lab steps. See `Membership` for the methods."""

    def __init__(self, driver: StepDriver) -> None:
        self._driver = driver

    @property
    def config(self) -> ClusterConfig:
        return self._driver.cluster.config

    def changes(self) -> ChangesDocument:
        nodes = self._driver.admin
        return changes_document(nodes.query_all(CHANGES, NoArguments()), nodes.names)

    def plan(self, wanted: MembershipChange) -> PlanAnswer:
        return self._take(wanted, plan_only=True)

    def cost(self, wanted: MembershipChange) -> DataLossEstimate:
        cluster = self._driver.cluster
        lost = count_lost_ranges(cluster.ring, wanted.leaving)
        running = tuple(name for name in wanted.leaving if name in cluster.responsive_nodes())
        quorums = WriteQuorums.from_config(replace(cluster.config, quorum=cluster.quorum))
        return DataLossEstimate(
            running,
            partitions=lost,
            of=cluster.ring.partitions,
            keys=None if lost else 0,
            enough_for_writes=quorums.smallest_among(set(wanted.leaving)),
        )

    def begin(
        self, wanted: MembershipChange, *, version: str | None = None, timeout_s: float
    ) -> PlanAnswer:
        if version is not None and version != self.plan(wanted).version:
            raise ContradictionError(
                f"topology change plan {version!r} is out of date",
                hint="use --plan to review the current plan",
            )
        return self._take(wanted, plan_only=False)

    def follow(
        self, wanted: MembershipChange, begun: PlanAnswer, *, timeout_s: float
    ) -> Iterator[ChangesDocument]:
        return self._until_at_rest(wanted.leaving, max(timeout_s, REBALANCE_TIMEOUT_S))

    def detach(self, wanted: MembershipChange) -> None:
        """Do nothing, because the simulated cluster has its own timer to stop departing nodes."""

    def resume(self) -> None:
        """Do nothing, because a step cannot be interrupted."""

    def cancel(self, *, timeout_s: float) -> None:
        self._driver.step("cancel")
        for _ in self._until_at_rest((), REBALANCE_TIMEOUT_S):
            pass

    def _until_at_rest(
        self, leaving: tuple[str, ...], timeout_s: float
    ) -> Iterator[ChangesDocument]:
        """Advance the run until streaming has finished and the leaving nodes are gone."""
        end_s = self._driver.cluster.time_s + timeout_s
        while not (changes := self.changes()).is_at_rest or {*leaving} & {*self.config.names}:
            if self._driver.cluster.time_s > end_s:
                raise WaitTimeoutError(f"the rebalance did not finish within {timeout_s:g}s")
            yield changes
            self._driver.settle()

    def _take(self, change: MembershipChange, *, plan_only: bool) -> PlanAnswer:
        """Take the step that plans or starts a change, and return the plan."""
        options: dict[str, object] = {"--lost": change.gives_up, "--plan": plan_only}
        if change.capacities:
            words = ["capacity", *(f"{name}={size}" for name, size in change.capacities.items())]
        elif change.leaving:
            words = ["replace" if change.joining else "remove", *change.leaving]
        elif any(spec.zone or spec.capacity != 1 for spec in change.joining):
            raise UnsupportedError("the lab does not support --zone or --capacity for new nodes")
        else:
            words = ["add", *(spec.name for spec in change.joining)]
            options["--dc"] = change.joining[0].dc
        self._driver.step(*words, options=options)
        plan = self._driver.cluster.last_plan
        assert plan is not None, "every membership step stores its plan"
        return replace(plan, version=change.plan_version(plan.version))
