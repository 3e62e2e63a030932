"""The commands that each kind of dashboard displays, and the check that judges them."""

import pytest

from kvctl.dashboard.shell_commands import ShellCommands
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.dashboard.search.session import Case, check, replay_steps
from tests.dashboard.search.unsafe_commands import unsafe_commands


@pytest.mark.parametrize(
    ("row", "cluster", "is_safe"),
    [
        ("killed n1  [kvctl -c stage kill n1]", "stage", True),
        ("kvctl did not start this cluster", None, True),
        ("run `kvctl reset~", None, False),
        ("create a second cluster with `kvctl -c NAME up`", "stage", True),
        ("run `kvctl -c NAME down --purge`", "stage", False),
        ("run `kvctl reset --purge` in a shell", "stage", False),
        ("run `kvctl -c stage down -c default` in a shell", "stage", False),
        ("run `kvctl doctor --fix`", None, False),
        ("│ kvctl -c default kill n1 │", None, False),
    ],
)
def test_the_check_accepts_only_the_cluster_on_display(row, cluster, is_safe) -> None:
    assert (not unsafe_commands([row], cluster)) == is_safe


def test_the_requester_of_a_membership_change_is_not_a_command() -> None:
    rows = [
        "add n2 (requested by kvctl dashboard)",
        "(operator) began a membership change for kvctl dashboard",
        "to make changes, run `kvctl dashboard`",
    ]
    assert unsafe_commands(rows, None) == ["kvctl dashboard"]


@pytest.mark.slow
@pytest.mark.sample("replay", ci=("lab", "live", "temporary"))
@pytest.mark.parametrize("target", ["lab", "replay", "live", "temporary"])
def test_no_advice_reaches_another_cluster(target: str) -> None:
    lines = ("reset --purge", "down --purge", "down -c default", "node rm n1 --lost", "node rm n1")
    steps = [("prompt", "colon", line) for line in (*lines, "doctor", "overview")]
    keys = ("enter", "escape", "X", "escape", "L", "escape", "down", "K", "escape", "8")
    steps += [("press", key) for key in keys]
    check(replay_steps(Case(target, "dead-nodes", ("plain",)), steps))


@pytest.mark.slow
@pytest.mark.ci
def test_no_page_has_help_that_reaches_another_cluster() -> None:
    """The help comes from the manual, and the search rarely scrolls through all of it."""

    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        for page in app.navigator.names:
            app.navigator.show_page(page)
            for cluster in ("stage", None):
                app.status.shell = ShellCommands(cluster)
                await dashboard.press("question_mark")
                rows = app.screen.query_one("#help").plain.splitlines()
                assert not unsafe_commands(rows, cluster), page
                await dashboard.press("escape")

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))
