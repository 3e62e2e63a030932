"""A run of the lab under the eyes of the simulation's oracle: each step is judged as there."""

from __future__ import annotations

from kvctl.lab.steps.run import Run, Taken
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl.lab.steps.usage import StepError
from kvctl_node.errors import StoreError
from tests.simulation.world.judged_hosts import JudgedHosts
from tests.simulation.world.violation import Violation, as_violation

CONVERGENCE_S_MAX = 300.0
"""The simulation gives a healed cluster a fifth of this, and has clocks five times as fast."""


class JudgedCluster(JudgedHosts, SteppedCluster):
    """Its steps raise `Violation`."""

    def __init__(self, *settings: object) -> None:
        super().__init__(*settings)  # type: ignore[arg-type]
        self.oracle.is_calm = True

    def settle(self, seconds: float = 0.0) -> None:
        super().settle(seconds)
        key, what = self.unsettled()
        if not (what or self.air.flights):
            self.judge_settled()
        elif what and seconds >= CONVERGENCE_S_MAX:
            raise Violation(7 if key else 17, key, f"{what}, {seconds} s after all was healed.")


class JudgedRun(Run):
    """A run that ends with the step that breaks a promise."""

    violation: Violation | None = None

    def _begin(self) -> SteppedCluster:
        return JudgedCluster(self.settings.config, self.settings.seed)

    def take(self, line: str) -> Taken:
        if self.violation is not None:
            raise StepError("the run has ended.")
        try:
            return super().take(line)
        except StoreError:
            raise
        except Exception as error:  # noqa: BLE001 - the top of a run
            self.violation = as_violation(error)
            self.taken.append(Taken(line, str(self.violation), ()))
            return self.taken[-1]
