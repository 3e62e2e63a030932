"""Tests that every demo, and a user's own scenario, runs to its end in the dashboard."""

from pathlib import Path

import pytest

from tests.dashboard.end_to_end.narration import watch_to_the_end
from tests.dashboard.end_to_end.terminal import ROOT
from tests.support.demos import DEMOS, in_batches, play_concurrently

pytestmark = pytest.mark.long
LOST_ZONE = f"""
title = "A lost zone"
cluster.config = "{ROOT}/sample_configs/five-zones.toml"

[[step]]
run = "kvctl kill @b"

[[step]]
run = "kvctl status"
check_json = true

[[step.check]]
claim = "zone b is down"
value = "nodes[*].state"
equals = ["up", "dead", "dead", "up", "up"]
"""


def play(name: str, home: Path) -> None:
    watch_to_the_end(home, "demo", name, "--dashboard", "--timing", "fast")


@in_batches(DEMOS)
def test_every_demo_passes_in_the_dashboard(names: list[str], tmp_path: Path) -> None:
    play_concurrently(play, names, tmp_path)


@pytest.mark.ci(even_if_long=True)
def test_one_demo_passes_in_the_dashboard(tmp_path: Path) -> None:
    play_concurrently(play, ["partition"], tmp_path)


def test_a_scenario_file_runs_on_the_cluster_of_a_configuration_file(tmp_path: Path) -> None:
    (tmp_path / "mine.toml").write_text(LOST_ZONE)
    watch_to_the_end(tmp_path, "run", str(tmp_path / "mine.toml"), "--dashboard")
