"""Tests that keys which arrive in one burst take effect in the order in which they were typed."""

import pytest

from kvctl.processes.discovery import GRACE_S
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard

BURSTS = {
    "link form": (
        "L down down 5 ctrl+u 3 0 % enter",
        ("link", "n1<>*", {"delay_ms": 200, "loss": 0.3}),
    ),
    "selection before a dialog": ("down L enter", ("link", "n2<>*", {"delay_ms": 200})),
    "prompt": ("colon x ctrl+u k i l l space n 3 backspace 2 enter", ("kill", "n2")),
    "key after the prompt": ("slash n 4 enter down K", ("kill", "n4")),
    "typed confirmation": ("W n 2 backspace 1 enter", ("wipe", "n1")),
    "partition dialog": ("X c 2 down 2 enter", ("partition", "n3,n4,n5", "n1,n2")),
    "menu": ("down enter S", ("stop", "n2", {"grace_s": GRACE_S})),
    "key after a dialog": ("X escape down down P", ("pause", "n3")),
}


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize("name", BURSTS)
def test_a_burst_has_the_same_effect_as_slow_typing(name: str) -> None:
    keys, call = BURSTS[name]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.burst(*keys.split())
        await dashboard.until(lambda: dashboard.cluster.calls)
        assert dashboard.cluster.calls == [call]

    run_dashboard(scenario, *busy_cluster())
