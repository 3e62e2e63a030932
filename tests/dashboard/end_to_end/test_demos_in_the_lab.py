"""Tests that every demo that the lab supports runs to its end in the lab's UI."""

from pathlib import Path

import pytest

from tests.dashboard.end_to_end.narration import watch_to_the_end
from tests.support.demos import LAB_DEMOS, in_batches, play_concurrently


@pytest.mark.long
@in_batches(LAB_DEMOS)
def test_every_demo_passes_in_the_lab(names: list[str], tmp_path: Path) -> None:
    play_concurrently(
        lambda name, home: watch_to_the_end(home, "demo", name, "--lab"), names, tmp_path
    )
