"""Following the dashboard's advice on a real cluster, from a shell that selects another one."""

import asyncio
import os
import re
import shlex
import subprocess
import sys

import pytest

from kvctl.api import Cluster
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.dashboard.search.targets import CLUSTER, Start, live

pytestmark = [pytest.mark.slow, pytest.mark.ci]
VALUE = "run `kvctl down`"


def test_reset_and_the_advice_for_dead_nodes_end_an_outage() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        cluster = Cluster(name=CLUSTER)
        await dashboard.until(lambda: app.view.is_complete)
        await dashboard.play((f":put note '{VALUE}'", None, "acknowledged"))
        cluster.kill("n3", "n4")
        await dashboard.until(lambda: dashboard.text.count(":start n") == 2)
        await dashboard.play(("H", None, "`:start n3 n4`"))

        cluster.partition("n1", "n2")
        await dashboard.play((":reset", None, "is ready"))
        assert not cluster.faults() and {node.state for node in cluster.status().nodes} == {"up"}
        await dashboard.play((":get note", None, VALUE))

        cluster.kill("n4")
        await dashboard.play((":node rm n4", None, "--lost"))
        assert "type `:start n4` so that" in dashboard.text
        (command,) = re.findall(r"`(kvctl [^`\n]*--lost)`", dashboard.text)
        await asyncio.to_thread(
            subprocess.run,
            [sys.executable, "-m", *shlex.split(command)],
            env=os.environ | {"KVCTL_CLUSTER": "other"},
            check=True,
        )
        await dashboard.until(lambda: "n4" not in app.view.nodes)

    with live(Start(nodes=4), ()) as app:
        run_app(scenario, app, (80, 24))
