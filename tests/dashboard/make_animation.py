"""Regenerate the README's animation: `python -m tests.dashboard.make_animation`.

The script opens the dashboard on a real five-node cluster under light load, and presses the keys
that kill a node, start it again in slow motion, and wipe its disk. Each step waits for the cluster
to reach the state that its caption describes. The frames go to `.github/pictures/recovery.svg`.
"""

import asyncio
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from itertools import count

from rich.segment import Segment
from rich.style import Style
from textual.pilot import Pilot

import kvctl
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.app import KvctlApp
from kvctl.health.node_states import Condition, peer_verdict
from kvctl_node.errors import StoreError
from tests.dashboard.animated_svg import Frame, animated_svg
from tests.dashboard.make_pictures import (
    PICTURES,
    WARM_UP_S,
    open_dashboard,
    prepare,
    use_colors,
    wait_for,
)

SIZE = (120, 35)
FRAME_S = 1.0
STEP_FRAMES_MAX = 30
REQUEST_INTERVAL_S = 0.15
VICTIM = "n3"
TITLE = "In slow motion, a node catches up through hints, and then rebuilds a wiped disk"


class Recorder:
    """Captures the screen below a caption."""

    def __init__(self, app: KvctlApp) -> None:
        self.frames: list[Frame] = []
        self.app = app

    async def record(
        self, caption: str, frames: int, until: Callable[[ClusterView], bool] = lambda _: True
    ) -> None:
        """Capture at least `frames` frames, and continue until the view meets `until`."""
        heading = [Segment(caption, Style(color="#ffffff", bold=True))]
        for number in range(1, STEP_FRAMES_MAX):
            await asyncio.sleep(FRAME_S)
            self.frames.append([heading, [], *self.app.screen._compositor.render_strips()])
            if number >= frames and until(self.app.view):
                return
        raise TimeoutError(f"the cluster did not complete this step: {caption}")


def send_requests(cluster: kvctl.Cluster, stop: threading.Event) -> None:
    """Write keys until `stop` is set."""
    with cluster.client() as client:
        for number in count():
            if stop.wait(REQUEST_INTERVAL_S):
                return
            with suppress(StoreError):  # the dashboard lists failed requests
                client.put(f"order:{number}", "paid")


def is_detected(view: ClusterView) -> bool:
    """Return True once the peers have marked the victim down and stored hints for it."""
    return (
        peer_verdict(view.assessment.evidence, VICTIM).condition is Condition.DOWN
        and view.hints_total > 0
    )


def is_recovered(view: ClusterView) -> bool:
    """Return True if all nodes are up and all hints are delivered."""
    return set(view.assessment.conditions.values()) == {Condition.UP} and not view.hints_total


def is_rebuilding(view: ClusterView) -> bool:
    """Return True while the victim is rebuilding its disk."""
    return bool(view.nodes[VICTIM].snapshot.rebuilding)


async def perform(pilot: Pilot[None], recorder: Recorder) -> None:
    """Kill the victim, start it again, and wipe it."""
    await pilot.press("down", "down")
    await recorder.record("1. Five nodes share the ring, and each key has three replicas.", 3)
    await pilot.press("K")
    caption = f"2. K kills {VICTIM}. Its ranges are degraded, but writes still succeed."
    await recorder.record(caption, 6, is_detected)
    await pilot.press("4", "Z")
    caption = f"3. The other nodes store hints for {VICTIM}. Z turns on slow motion."
    await recorder.record(caption, 3)
    await pilot.press("U")
    await recorder.record(f"4. U starts {VICTIM}, and the hints are delivered.", 4, is_recovered)
    await pilot.press("1", "W")
    await pilot.press(*VICTIM, "enter", "5")
    await wait_for(recorder.app, is_rebuilding)
    caption = f"5. W wipes {VICTIM}'s disk. Merkle trees find the missing keys, range by range."
    await recorder.record(caption, 4, lambda view: not is_rebuilding(view))
    await recorder.record("6. Every range has all its replicas again.", 3, is_recovered)


async def record(app: KvctlApp) -> list[Frame]:
    """Run the dashboard headless, and return its frames."""
    recorder = Recorder(app)
    async with app.run_test(size=SIZE) as pilot:
        await asyncio.sleep(WARM_UP_S)
        await wait_for(app, is_recovered)  # a busy machine can make a node miss its polls
        await perform(pilot, recorder)
    return recorder.frames


def main() -> None:
    """Write the animation."""
    use_colors()
    with kvctl.Cluster(nodes=5) as cluster:
        prepare(cluster)
        os.environ["KVCTL_HOME"] = str(cluster.home)
        stop = threading.Event()
        load = threading.Thread(target=send_requests, args=(cluster, stop))
        load.start()
        try:
            frames = asyncio.run(record(open_dashboard(cluster)))
        finally:
            stop.set()
            load.join()
    svg = animated_svg(frames, (SIZE[0], SIZE[1] + 2), FRAME_S, TITLE)
    size = (PICTURES / "recovery.svg").write_bytes(svg.encode())
    print(f"recovery.svg: {len(frames)} frames, {size // 1000} kB")


if __name__ == "__main__":
    main()
