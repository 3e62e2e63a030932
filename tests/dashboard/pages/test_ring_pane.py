"""Tests for the ring widget in isolation. Text inside the ring must never shift its edge."""

import asyncio
from itertools import pairwise, product

from textual.app import App, ComposeResult
from wcwidth import wcswidth

from kvctl.dashboard.charts.ring_raster import layout_arcs, ring_raster
from kvctl.dashboard.widgets.ring_legend import Rim, scale_rim
from kvctl.dashboard.widgets.ring_pane import (
    Label,
    RingOverlay,
    RingPane,
    RingPicture,
    draw_overlay,
)
from kvctl.health.request_model import RangeHealth
from kvctl.text.width import clip
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, make_ring

SIZE = (38, 18)
BARE = RingPicture(layout_arcs(make_ring()), health=(RangeHealth.FULL,) * 64)
WIDE = clip("购物车" * 12, 12)
CENTER_LINES = (*((f"a line of middle {number}", "") for number in range(7)), (WIDE, ""))
LABELS = tuple(Label(index / 5, f"{node}(1)") for index, node in enumerate(NAMES))


class RingOnlyApp(App[None]):
    """An app that shows only the ring widget."""

    def compose(self) -> ComposeResult:
        yield RingPane()


def test_each_state_keeps_its_share_of_the_rim_and_none_is_hidden() -> None:
    states = [Rim.DEGRADED if index % 20 < 3 else Rim.OK for index in range(1000)]
    assert scale_rim(states, 80).count(Rim.DEGRADED) == 12
    states[505] = Rim.NO_QUORUM
    assert scale_rim(states, 80).index(Rim.NO_QUORUM) == 40
    assert Rim.OK not in scale_rim([Rim.DEGRADED, Rim.NO_QUORUM, Rim.MOVING], 79)


def test_label_that_does_not_fit_is_omitted_without_shifting_the_edge() -> None:
    async def render() -> list[list[str]]:
        app, frames = RingOnlyApp(), []
        async with app.run_test(size=(60, 28)) as pilot:
            pane = app.query_one(RingPane)
            for overlay in (RingOverlay(), RingOverlay(CENTER_LINES, LABELS)):
                pane.picture = BARE._replace(overlay=overlay)
                pane.render_line(14)
                await pilot.resize_terminal(*SIZE)
                while pane.size != SIZE:
                    await pilot.pause()
                frames.append([pane.render_line(line).text for line in range(SIZE[1])])
        return frames

    bare, full = asyncio.run(render())
    assert [line[-3:] for line in full] == [line[-3:] for line in bare]
    shown = "\n".join(full)
    assert all(text in shown for text, _ in CENTER_LINES)
    assert {wcswidth(line) for line in full} == {SIZE[0]}
    assert "n1(1)" in shown and "n2(1)" not in shown


def test_labels_never_touch_each_other_or_the_caption() -> None:
    caption = (("put cart", ""), ("n4 for n5", ""), ("degraded", ""))
    labels = tuple(Label((index + 0.5) / 5, f"A:{node}✓") for index, node in enumerate(NAMES))
    for height in range(8, 20):
        cells = draw_overlay(RingOverlay(caption, labels), 2 * height, height)
        texts = sorted((y, x, cell.text) for (x, y), cell in cells.items() if cell.text)
        for (y, x, text), (next_y, next_x, _) in pairwise(texts):
            assert y != next_y or x + len(text) < next_x, (height, texts)
        assert height < 14 or len(texts) == len(caption) + len(labels)


def test_labels_stay_off_the_ring_if_it_has_room() -> None:
    for width, spare_rows, count in product(range(26, 60), range(3), range(3, 9)):
        height = width // 2 + spare_rows
        labels = tuple(Label((index + 0.5) / count, f"n{index}") for index in range(count))
        cells = draw_overlay(RingOverlay(labels=labels), width, height)
        assert len(cells) == 2 * count, (width, height, count)
        raster, blank = ring_raster(width, height), (None, None)
        for (x, y), cell in cells.items():
            assert raster[y][x] == blank
            assert not cell.text or blank in (raster[y][x - 1], raster[y][x + 2]), "in a notch"
