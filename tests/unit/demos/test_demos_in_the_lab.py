"""The demos hold without processes, too: the same commands, the same claims."""

from __future__ import annotations

import pytest

from kvctl.cli.demos.claims.check import Verdict
from kvctl.cli.demos.in_lab import run_of, runner_in
from kvctl.cli.demos.library import scenario_names, shipped_scenario
from kvctl.cli.demos.runner import Audience

PLAYED = [
    pytest.param(name, marks=[pytest.mark.slow] * (name == "grow")) for name in scenario_names()
]


@pytest.mark.parametrize("name", PLAYED)
def test_a_demo_holds_in_the_lab(name: str) -> None:
    scenario = shipped_scenario(name)
    result = runner_in(run_of(scenario), scenario, Audience()).play()
    assert result.verdict is Verdict.HOLDS, result.reason
