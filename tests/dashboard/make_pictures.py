"""Regenerate the README's screenshots: `python -m tests.dashboard.make_pictures [NAME...]`.

`overview.svg` shows the dashboard on a real five-node cluster in which one node is down, another is
rebuilding its disk, and two keys have siblings. `lab.svg` shows the lab with messages in flight.
`outage.svg` shows the load page after the faults of `kvctl demo outage`.
The apps run headless, and the files go to `.github/pictures`.
"""

import asyncio
import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import kvctl
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.app import KvctlApp, wall_clock_ms
from kvctl.dashboard.feeds.live import LiveFeed
from kvctl.dashboard.feeds.process_lookup import ProcessLookup
from kvctl.dashboard.model.repairs import current_repairs
from kvctl.dashboard.node_queries import Lookups
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from tests.dashboard.animated_svg import animated_svg

PICTURES = Path(__file__).parents[2] / ".github/pictures"
SIZE = (120, 35)
LAB_SIZE = (120, 30)
TIMEOUT_S = 20.0
WARM_UP_S = 12.0
"""Long enough to fill the heartbeat plots."""
KEYS = 30_000
OUTAGE_SIZE = (120, 32)
OUTAGE_PHASE_S = 8
OUTAGE_BENCH = ("bench", "--workload", "mixed", "--rate", "300", "--keys", "100", "--time", "1m")
LAB_STEPS = (
    "put cart apples --via n1 --as ann",
    "deliver n1>n2 put cart",
    "drop n1>n3 put cart",
    "deliver n2>n1 stored cart",
    "crash n1",
    "put cart bread --blind --via n3 --as ben",
    "deliver n3>n2 put cart",
    "restart n1",
    "get cart --via n2 --as ann",
)


def prepare(cluster: kvctl.Cluster, keys: int = 300) -> None:
    """Store some keys."""
    with cluster.client() as client, client.batch() as batch:
        for number in range(keys):
            batch.put(f"user:{number}", f"value {number}")


def create_siblings(cluster: kvctl.Cluster) -> None:
    """Update two keys on both sides of a network partition, and heal it."""
    with cluster.client() as client:
        client.put("cart:7", "milk", w=3)
        cluster.partition("n1,n2")
        cluster.wait("noticed")
        for via, color, cart in (("n1", "red", "milk, eggs"), ("n5", "blue", "milk, bread")):
            client.put("color", color, via=via)
            client.put("cart:7", cart, via=via)
    cluster.heal()


def send_requests(cluster: kvctl.Cluster, keys: range) -> None:
    """Write some orders."""
    with cluster.client() as client:
        for number in keys:
            client.put(f"order:{number}", "paid")


def save(app: KvctlApp, name: str, title: str) -> None:
    """Write the app's current screen to `NAME.svg`."""
    svg = animated_svg([app.screen._compositor.render_strips()], app.size, 1, title)
    (PICTURES / f"{name}.svg").write_text(svg, encoding="utf-8")
    print(f"{name}.svg")


def is_half_rebuilt(view: ClusterView) -> bool:
    """Return True once a running rebuild has made good progress."""
    return any(item.left_s and item.fraction > 0.4 for item in current_repairs(view))


async def take_overview(app: KvctlApp, cluster: kvctl.Cluster) -> None:
    """Kill one node and wipe another, and save the overview page during the rebuild."""
    async with app.run_test(size=SIZE):
        await asyncio.sleep(WARM_UP_S)
        await asyncio.to_thread(cluster.link, "*>n2", delay="60ms")  # to slow down the rebuild
        await asyncio.to_thread(cluster.kill, "n4")
        await asyncio.to_thread(send_requests, cluster, range(90))
        await asyncio.to_thread(cluster.wipe, "n2", wait=False)
        await asyncio.to_thread(send_requests, cluster, range(90, 100))
        await wait_for(app, is_half_rebuilt)
        app.status.show("")
        app.paint()
        await asyncio.sleep(0.2)
        save(app, "overview", "The kvctl dashboard during a failure")


async def take_outage(app: KvctlApp, cluster: kvctl.Cluster) -> None:
    """Kill two of three nodes under load, lower the quorums, start both, and save the load page."""
    command = (sys.executable, "-m", "kvctl", "-c", cluster.name)
    async with app.run_test(size=OUTAGE_SIZE) as pilot:
        await app.navigator.finish_loading()
        await pilot.press("8")
        bench = await asyncio.create_subprocess_exec(*command, *OUTAGE_BENCH)
        try:
            for step in ("kill n3", "kill n2", "config set r=1 w=1", "start n2 n3"):
                await asyncio.sleep(OUTAGE_PHASE_S)
                await asyncio.to_thread(subprocess.run, [*command, *step.split()], check=True)
            await asyncio.sleep(OUTAGE_PHASE_S)
            save(app, "outage", "The kvctl dashboard's load page after an outage")
        finally:
            await bench.wait()


async def take_lab() -> None:
    """Open the lab, run `LAB_STEPS` and save the screen."""
    app = LabApp(Run())
    async with app.run_test(size=LAB_SIZE) as pilot:
        await app.navigator.finish_loading()
        for step in LAB_STEPS:
            app.steps.take(step)
        await pilot.pause(1.0)
        save(app, "lab", "The kvctl lab")


async def wait_for(app: KvctlApp, condition: Callable[[ClusterView], bool]) -> None:
    """Wait until the app's view meets `condition`, or raise `TimeoutError`."""
    async with asyncio.timeout(TIMEOUT_S):
        while not condition(app.view):
            await asyncio.sleep(0.1)


def use_colors() -> None:
    """Make the apps draw in full color, regardless of the terminal."""
    os.environ["COLORTERM"] = "truecolor"
    os.environ.pop("NO_COLOR", None)


def open_dashboard(cluster: kvctl.Cluster) -> KvctlApp:
    """Return a dashboard for `cluster`, which must be in `KVCTL_HOME`."""
    feed = LiveFeed(cluster.name, clock=wall_clock_ms, look_up=ProcessLookup(cluster.name))
    new_engine = partial(open_engine, EngineOptions(cluster.name))
    return KvctlApp(
        feed,
        clock=wall_clock_ms,
        cluster_option="",
        open_engine=new_engine,
        open_lookups=lambda: Lookups(new_engine()),
    )


def main(names: Sequence[str]) -> None:
    """Write the named screenshots."""
    PICTURES.mkdir(exist_ok=True)
    use_colors()
    if "lab" in names:
        asyncio.run(take_lab())
    if "overview" in names:
        with kvctl.Cluster(nodes=5) as cluster:
            prepare(cluster, KEYS)
            create_siblings(cluster)
            os.environ["KVCTL_HOME"] = str(cluster.home)
            asyncio.run(take_overview(open_dashboard(cluster), cluster))
    if "outage" in names:
        with kvctl.Cluster(nodes=3) as cluster:
            os.environ["KVCTL_HOME"] = str(cluster.home)
            asyncio.run(take_outage(open_dashboard(cluster), cluster))


if __name__ == "__main__":
    main(sys.argv[1:] or ("lab", "overview", "outage"))
