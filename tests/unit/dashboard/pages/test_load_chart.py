"""Tests for the load page's chart, as it reads without color."""

from itertools import product

from rich.console import Console

from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.load_chart import chart_lines
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.dashboard.scripted_load import (
    HEALTHY,
    IDLE,
    REJECTING,
    SERVING,
    SETUP,
    ScriptedLoad,
    estimated,
    outage,
    served,
)


def chart(context: RenderContext, width: int = 55, height: int = 9) -> list[str]:
    return [line.plain.rstrip() for line in chart_lines(context, (width, height))]


def test_an_outage_is_a_hole_between_its_labels() -> None:
    *plots, _, labels = chart(outage().context(), height=10)
    assert [*plots, labels] == [
        " 400/s ┤     ┊         ┊         ┊",
        "       │███████████████┊         █████ 300/s ok",
        "       │███████████████┊         █████ responses",
        "     0 ┤███████████████┊_________█████",
        " 400/s ┤     ┊         ▄▄▄▄▄▄▄▄▄▄┊     3,000 rejected",
        "     0 ┤_____┊_________██████████┊____ attempts",
        "   2ms ┤⠉⠉⠉⠉⠉⠉⠉⠉⠉⠉⠉⠉⠉⠉⠉┊         ⠉⠉⠉⠉⠉ p99 2.0ms",
        "     0 ┤     ┊         ┊         ┊     of ok responses",
        "             ▲ kill n2 ▲ kill n3 ▲ start n2,n3",
    ]


def test_a_single_failure_is_visible_but_small() -> None:
    load = ScriptedLoad().run(1, n1=RequestCounts(unknown=1)).run(9, n1=SERVING)
    (line,) = [line for line in chart(load.context(), height=20) if "1 unknown" in line]
    assert line.count("▁") == 1


def test_a_burst_does_not_flatten_an_incident() -> None:
    load = outage().run(10, n1=served(5000), n2=IDLE, n3=IDLE)
    top_line = chart(load.context())[0]
    assert "400/s" in top_line and top_line.endswith("↑")


def test_a_long_slowdown_does_not_clip_the_rate_before_its_cause() -> None:
    load = ScriptedLoad().run(5, n1=served(5000), n2=IDLE, n3=IDLE)
    load.operator("killed", "n3").run(25, n1=SERVING, n2=IDLE)
    assert "6000/s" in chart(load.context())[0]


def test_crowded_labels_are_stacked_and_fit_any_size() -> None:
    load = outage()
    for number in range(6):
        load.operator("paused", f"long-node-name-{number}").run(1, n1=IDLE, n2=IDLE, n3=IDLE)
    context = load.context()
    assert all(mark.label in "".join(chart(context, 80, 24)) for mark in context.incident_marks)
    assert "p99" in "".join(chart(context, 80, 6)), "labels must not crowd out a plot"
    for width, height in product((0, 35, 36, 80), range(14)):
        lines = chart(context, width, height)
        assert len(lines) <= height and all(len(line) <= width for line in lines)


def test_an_idle_chart_does_not_change() -> None:
    load = ScriptedLoad().run(40, n1=IDLE, n2=IDLE, n3=IDLE)
    before = chart(load.context())
    assert chart(load.run(7, n1=IDLE, n2=IDLE, n3=IDLE).context()) == before


def test_the_clients_add_up_in_three_plots_without_the_counts_of_the_nodes() -> None:
    load = ScriptedLoad().clients(a=HEALTHY, b={"ok": 50, "p99_ms": 8})
    lines = chart(load.run(9, n1=served(999), n2=REJECTING).context(), height=5)
    assert [line[39:] for line in lines[:3]] == ["150/s ok", "0 failed", "p99 8.0ms"]
    assert "└" in lines[3]


def test_the_kinds_of_failure_share_a_plot_and_have_the_colors_of_their_legend() -> None:
    load = ScriptedLoad()
    for row in (
        {"rejected": 9, "unknown": 1},
        {"rejected": 1, "unknown": 9},
        {"rejected": 9, "wrong": 1},
    ):
        load.clients(a=row).run(2, n1=IDLE)
    lines = chart_lines(load.context(), (55, 7))
    assert sum(" 0 ┤" in line.plain for line in lines) == 3
    legend = lines[1:4]
    assert [line.plain[39:] for line in legend] == ["38 rejected", "20 unknown", "2 wrong"]
    rejected, unknown, wrong = (line.get_style_at_offset(Console(), 39).color for line in legend)
    columns = [legend[-1].get_style_at_offset(Console(), x).color for x in range(21, 38, 3)]
    assert columns == [rejected, rejected, unknown, unknown, wrong, wrong] and len({*columns}) == 3


def test_a_killed_benchmark_leaves_a_gap_until_other_clients_take_over() -> None:
    load = ScriptedLoad().clients(a=HEALTHY).run(10, n1=SERVING).clients().run(10, n1=IDLE)
    lines = chart(load.context())
    assert "- ok" in "".join(lines) and not any("_" in line[28:] for line in lines)
    assert "70/s ok" in "".join(chart(load.run(5, n1=served(70)).context()))


def test_a_sum_that_lacks_a_killed_benchmark_is_a_lower_bound() -> None:
    load = ScriptedLoad().clients(a=HEALTHY, b=HEALTHY).run(5, n1=SERVING)
    assert "or more" not in "".join(chart(load.context()))
    assert "or more" in "".join(chart(load.clients(a=HEALTHY).run(5, n1=SERVING).context()))


def test_a_preload_sets_no_scale() -> None:
    load = ScriptedLoad().clients(a=SETUP).run(20, n1=served(5000, 300))
    context = load.clients(a=HEALTHY).run(5, n1=SERVING).context()
    for node in ("", "n1"):
        lines = [line.plain for line in chart_lines(context, (55, 9), node)]
        scales = [line.split()[0] for line in lines if "s ┤" in line]
        assert scales == ["200/s", "2ms" if node else "3ms"]


def test_a_node_has_a_chart_of_its_own_responses() -> None:
    context = ScriptedLoad().clients(a=HEALTHY).run(5, n1=served(70), n2=served(30)).context()
    assert " 30/s ok" in "".join(line.plain for line in chart_lines(context, (55, 9), "n2"))


def test_the_legends_say_that_the_clients_figures_are_of_requests() -> None:
    lines = chart(ScriptedLoad().clients(a=HEALTHY).run(25, n1=SERVING).context(), height=30)
    legends = [line[39:] for line in lines if "└" not in line and line[39:]]
    assert legends[:2] == ["100/s ok", "requests"] and legends[-1] == "ok, end to end"
    lines = chart(ScriptedLoad().clients(a={"rejected": 9}).run(5).context(), height=30)
    assert "".join(lines).count("requests") == 2


def test_estimates_are_marked() -> None:
    text = "".join(chart(estimated("ok", "unavailable").context()))
    assert "~299/s ok" in text and "~1 rejected" in text


def test_failures_that_outnumber_the_successes_have_a_scale_that_covers_them() -> None:
    lines = chart(ScriptedLoad().run(5, n1=served(5), n2=REJECTING).context())
    assert [line.split()[0] for line in lines if "/s ┤" in line] == ["6/s", "400/s"]


def test_only_a_rate_that_lacks_a_workload_is_a_lower_bound() -> None:
    in_cleanup = ScriptedLoad().clients(a=HEALTHY, b=HEALTHY).run(5, n1=SERVING)
    in_cleanup.clients(a=HEALTHY, b=SETUP).run(1, n1=SERVING).clients(a=HEALTHY)
    alone = ScriptedLoad().clients(a=HEALTHY).run(5, n1=SERVING).clients()
    for load in (in_cleanup, alone):
        assert "or more" not in "".join(chart(load.run(5, n1=IDLE).context()))


def test_a_low_chart_has_a_line_for_each_plot_whose_top_is_labeled_unless_it_is_empty() -> None:
    load = ScriptedLoad().clients(a={"rejected": 9, "unknown": 1, "wrong": 1})
    context = load.run(3, n1=IDLE, n2=IDLE, n3=IDLE).context()
    assert [line[:8].strip() for line in chart(context, height=5)] == ["0 ┤", "20/s ┤", "0 ┤", "└"]
