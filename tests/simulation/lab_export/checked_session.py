"""A run of the lab under the eyes of the simulation's oracle: each step is judged as there."""

from __future__ import annotations

from kvctl.lab.steps.args import StepError
from kvctl.lab.steps.session import Run, StepResult
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut
from tests.simulation.simulation import CONVERGENCE_S_MAX
from tests.simulation.world.checked_hosts import JudgedHosts
from tests.simulation.world.violation import Violation, as_violation


class JudgedCluster(JudgedHosts, SteppedCluster):
    """Its steps raise `Violation`."""

    def __init__(self, *settings: object) -> None:
        super().__init__(*settings)  # type: ignore[arg-type]
        self.oracle.is_calm = True

    def build_retry(self, client: str) -> ClientPut | ClientGet | None:
        """The oracle counts on this: a client gives a silent node its time before it asks again."""
        asked = self.log.last_request(client)
        if asked is not None:
            is_early = self.wall_ms + self.config.timing.clock_skew_ms < asked.request.deadline_ms
            if is_early and self.hosts[asked.node].paused:
                raise StepError(f"{client} still waits for {asked.node}.")
        return super().build_retry(client)

    def settle(self, seconds: float = 0.0) -> None:
        super().settle(seconds)
        key, what = self.unsettled()
        if not (what or self.in_flight.flights):
            self.judge_settled()
        elif what and seconds >= CONVERGENCE_S_MAX and self._may_converge():
            raise Violation(7 if key else 17, key, f"{what}, {seconds} s after all was healed.")

    def _may_converge(self) -> bool:
        """Else a run would be made shorter by leaving out the healing."""
        hosts = [host for host in self.hosts.values() if not host.retired]
        is_well = all(
            one.node and not (one.paused or one.turn_s or one.storage.full) for one in hosts
        )
        return is_well and not self.faults and self.config.repair.compare_interval_ms > 0


class JudgedRun(Run):
    """A run that ends with the step that breaks a promise."""

    violation: Violation | None = None

    def _new_cluster(self) -> SteppedCluster:
        return JudgedCluster(self.settings.config, self.settings.seed)

    def take(self, line: str) -> StepResult:
        if self.violation is not None:
            raise StepError("the run has ended.")
        try:
            return super().take(line)
        except StoreError:
            raise
        except Exception as error:  # noqa: BLE001 - the top of a run
            self.violation = as_violation(error)
            self.history.append(StepResult(line, (str(self.violation),), ()))
            return self.history[-1]
