"""Tests for the link dialog, and for the active faults that it and the partition dialog list."""

import re

import pytest
from textual.events import Key

from kvctl.dashboard.dialogs.link import LinkDialog
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, cut_fault, node_response


def test_the_form_injects_latency_and_loss_and_rejects_invalid_values() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            ("L enter", ("link", "n1<>*", {"delay_ms": 200}), "degraded 8 links"),
            ("U", ("heal", "f1"), "healed 1 fault"),
            (":link n1>n3 --drop", ("link", "n1>n3", {"drop": True}), "cut n1>n3 (fault f1)"),
        )
        dashboard.cluster.calls.clear()
        await dashboard.press("L", "down", "9", "s", "enter")
        assert isinstance(dashboard.app.screen, LinkDialog)
        assert "the jitter (9000 ms) must be between" in dashboard.text
        await dashboard.press("ctrl+u", "down")
        for character in "10%":  # one burst, in which Enter must not overtake the text
            dashboard.app.post_message(Key(character, character))
        dashboard.app.post_message(Key("enter", None))
        await dashboard.until(lambda: dashboard.cluster.calls)
        assert dashboard.cluster.calls == [("link", "n1<>*", {"delay_ms": 200, "loss": 0.1})]

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))


@pytest.mark.ci
def test_both_dialogs_show_the_active_cuts() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("X", "c", "tab")
        assert "active:" not in dashboard.text
        await dashboard.observe(
            node_response("n1", BEGAN_MS + 2900, faults=[cut_fault(("n1", "n3"))])
        )
        assert re.search(r"n1 +- +\. +# +\. +\.", dashboard.text)
        assert "# active: f1 (cut): n1>n3" in dashboard.text
        await dashboard.press("escape", "L")
        assert "active: f1 (cut): n1>n3" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))


@pytest.mark.ci
def test_the_form_and_the_prompt_accept_the_client() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("L", "up", "ctrl+e", "ctrl+u", *"client<>*", "enter")
        await dashboard.until(lambda: dashboard.cluster.calls)
        await dashboard.press(":", *"link *>client --reset", "enter")
        await dashboard.until(lambda: "64 of 64 ranges would have no" in dashboard.text)
        await dashboard.press("y")
        await dashboard.until(lambda: len(dashboard.cluster.calls) == 2)
        assert dashboard.cluster.calls == [
            ("link", "client<>*", {"delay_ms": 200}),
            ("link", "*>client", {"reset": True}),
        ]

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))
