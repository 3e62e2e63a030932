"""Tests that a warning of data loss stays in sight, and leads to its remedy."""

import pytest
from msgspec.structs import replace

from kvctl.engine.problems import ProblemKind
from kvctl.engine.reports import DoctorFinding
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    cluster_observation,
    no_response,
)

LOSS = ProblemKind.DATA_MAYBE_LOST("n5")


def test_other_problems_do_not_crowd_out_a_loss() -> None:
    reason = "the process was killed, for a reason that takes many words to explain; " * 3
    exits = [ProblemKind.EXITED(name, message=f"{reason}{name}") for name in ("n2", "n3", "n5")]
    cluster = replace(cluster_observation(), problems=(*exits, LOSS))

    async def scenario(dashboard: Dashboard) -> None:
        assert any(str(LOSS) in line and line.endswith(":doctor") for line in dashboard.lines)

    down = [no_response(name, NOW_MS) for name in ("n2", "n3")]
    run_dashboard(scenario, cluster, *all_up()[1:], *down, size=(80, 24))


@pytest.mark.parametrize("read_only", [False, True])
def test_doctor_shows_the_remedy_and_fixes_nothing(
    read_only: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def diagnose(*_: object, fix: bool) -> list[DoctorFinding]:
        assert not fix
        return [DoctorFinding("lost_found", "n5", "data is missing", "run `kvctl recover`", False)]

    monkeypatch.setattr("kvctl.cluster.doctor.diagnose_cluster", diagnose)
    cluster = replace(cluster_observation(), problems=(LOSS,))

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.name = "demo"
        await dashboard.play((":doctor --fix", None, "run `kvctl doctor --fix` in a shell"))
        await dashboard.press("4")
        assert f"n5: {LOSS.summary} (see :doctor)" in dashboard.header
        await dashboard.play((":doctor", None, "found 1 problem"))
        await dashboard.until(lambda: "Remedy: run `kvctl recover`" in dashboard.text)

    run_dashboard(scenario, cluster, *all_up()[1:], size=(80, 24), read_only=read_only)
