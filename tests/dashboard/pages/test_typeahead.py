"""Tests for keys that arrive together, as they do over a slow connection."""

from textual.events import Key

from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard


def test_key_typed_right_after_a_page_switch_goes_to_the_new_page() -> None:
    """R starts a repair on the Merkle tree page, and restarts a node on all other pages."""

    async def scenario(dashboard: Dashboard) -> None:
        for keys, call in (("5R", ("begin_repair", "n1")), ("1R", ("restart", "n1"))):
            for key in keys:
                dashboard.app.post_message(Key(key, key))
            await dashboard.until(
                lambda: dashboard.cluster.calls and "in progress" not in dashboard.notice
            )
            assert dashboard.cluster.calls.pop() == call

    run_dashboard(scenario, *busy_cluster())
