"""A lab session in which the simulation's oracle checks every step."""

from kvctl.extensions.lab.steps.args import StepError
from kvctl.extensions.lab.steps.session import Run, StepResult
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut
from tests.simulation.simulation import CONVERGENCE_S_MAX
from tests.simulation.world.checked_hosts import CheckedHosts
from tests.simulation.world.violation import Violation, as_violation


class CheckedCluster(CheckedHosts, SteppedCluster):
    """A lab cluster whose steps raise `Violation` when an invariant fails."""

    def __init__(self, *settings: object) -> None:
        super().__init__(*settings)  # type: ignore[arg-type]
        self.oracle.is_calm = True

    def build_retry(self, client: str) -> ClientPut | ClientGet | None:
        """Build a retry, but reject the step if it comes too early.

        The oracle assumes that a client waits for its attempt on an unresponsive node to expire.
        """
        previous = self.log.last_request(client)
        if previous is not None:
            is_early = (
                self.wall_ms + self.config.timing.clock_skew_ms < previous.request.deadline_ms
            )
            if is_early and self.hosts[previous.node].paused:
                raise StepError(f"{client} is still waiting for {previous.node}")
        return super().build_retry(client)

    def settle(self, seconds: float = 0.0) -> None:
        super().settle(seconds)
        key, problem = self.find_divergence()
        if not (problem or self.in_flight.flights):
            self.check_final_state()
        elif problem and seconds >= CONVERGENCE_S_MAX and self._may_converge():
            raise Violation(7 if key else 17, key, f"{problem} {seconds} s after healing")

    def _may_converge(self) -> bool:
        """Return True if all faults are healed.

        Without this check, shrinking would drop the healing steps.
        """
        hosts = [host for host in self.hosts.values() if not host.retired]
        is_healthy = all(
            host.node and not (host.paused or host.turn_s or host.storage.full) for host in hosts
        )
        return is_healthy and not self.faults and self.config.repair.compare_interval_ms > 0


class CheckedRun(Run):
    """A lab run that ends at the first step that violates an invariant."""

    violation: Violation | None = None

    def _new_cluster(self) -> SteppedCluster:
        return CheckedCluster(self.settings.config, self.settings.seed)

    def take(self, line: str) -> StepResult:
        if self.violation is not None:
            raise StepError("the run has ended")
        try:
            return super().take(line)
        except StoreError:
            raise
        except Exception as error:  # noqa: BLE001 - an unexpected exception is a violation too
            self.violation = as_violation(error)
            self.history.append(StepResult(line, (str(self.violation),), ()))
            return self.history[-1]
