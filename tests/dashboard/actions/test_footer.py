"""Tests for the footer, the key explanations in the help dialog, and the repair key."""

import re

import pytest

from kvctl.dashboard.dialogs.help_text import help_text
from kvctl.dashboard.keymap import GLOBAL_KEYS, active_keys, global_footer_keys
from kvctl.dashboard.pages import PAGES, page_class
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.footer import footer_lines
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.page import LabPage
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import all_up


def footer(name: str, size: tuple[int, int], *, can_act: bool = True) -> list[str]:
    """Return the footer's lines on the page called `name`."""
    keys = global_footer_keys(can_act=can_act), active_keys(page_class(name)(), can_act=can_act)
    return [line.plain for line in footer_lines(tuple(PAGES.items()), name, *keys, size)]


@pytest.mark.parametrize("size", [(60, 24), (80, 15), (80, 24), (120, 35), (200, 60)], ids=str)
def test_global_keys_stay_in_place_on_every_page(size: tuple[int, int]) -> None:
    footers = [footer(name, size) for name in PAGES.values()]
    [global_keys] = {lines[-1].partition(" │ ")[0] for lines in footers}
    assert global_keys.startswith("? help  q quit")
    assert max(len(line) for lines in footers for line in lines) <= size[0]


def test_the_footer_offers_heal_traffic_and_commands_at_80_columns() -> None:
    for name in PAGES.values():
        text = "\n".join(footer(name, (80, 24)))
        for hint in ("X partition  H heal", "T traffic", ": cmd"):
            assert hint in text, name


def test_the_footer_keeps_the_command_key_while_a_node_is_down() -> None:
    keys = tuple(
        Key("R", "start") if key.name == "K" else key for key in global_footer_keys(can_act=True)
    )
    for width in range(80, 130):
        lines = footer_lines(tuple(PAGES.items()), "overview", keys, (), (width, 24))
        assert any(re.search(" : (cmd|command)", line.plain) for line in lines), width


def test_the_lab_keeps_the_command_key_beside_its_nine_pages() -> None:
    keys = global_footer_keys(can_act=True, names=LabApp.FOOTER_KEYS)
    lines = footer_lines(tuple(LabApp.PAGES.items()), "lab", keys, (), (80, 24))
    assert ": command  U undo" in lines[1].plain


def test_the_footer_never_offers_partition_without_heal() -> None:
    for width in range(40, 130):
        text = "\n".join(footer("overview", (width, 24)))
        assert ("X partition" in text) == ("H heal" in text), width


@pytest.mark.ci
@pytest.mark.parametrize("read_only", [False, True])
def test_the_empty_requests_pane_suggests_traffic_if_it_is_allowed(read_only: bool) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert "no requests" in dashboard.text
        assert ("press T to start traffic" in dashboard.text) is not read_only

    run_dashboard(scenario, *all_up(), read_only=read_only)


def test_a_read_only_footer_omits_keys_that_change_the_cluster() -> None:
    for hint in ("K kill", "t keep"):
        assert hint in footer("conflicts", (80, 24))[-1]
        assert hint not in "".join(footer("conflicts", (200, 60), can_act=False))


def test_help_explains_every_key_in_a_sentence() -> None:
    for name in PAGES.values():
        page = page_class(name)()
        text = help_text(page, shell=ShellCommands("")).plain
        for key in {key.name: key for key in (*GLOBAL_KEYS, *page.KEYS)}.values():
            assert key.about.endswith(".") and f"{key.name:<10} {key.about}" in text, key
            assert key.label, key
    assert [key.name for key in LabPage.KEYS if not key.about] == []


def test_f_repairs_on_every_page_and_r_still_repairs_on_the_merkle_page() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(("down F", ("begin_repair", "n2"), "kvctl repair n2"))
        await dashboard.play(("5 F", ("begin_repair", "n2"), "kvctl repair n2"))
        assert "F repair" in dashboard.lines[-1] and "R " not in dashboard.lines[-1]
        await dashboard.play(("1 R", ("restart", "n2"), "restarted n2"))
        await dashboard.play(("5 R", ("begin_repair", "n2"), "kvctl repair n2"))

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))
