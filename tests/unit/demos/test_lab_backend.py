"""The demos hold without processes, too: the same commands, the same claims."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.demos.assertions import Verdict
from kvctl.demos.lab_backend import create_lab_run, create_lab_runner
from kvctl.demos.library import load_bundled_scenario, scenario_names
from kvctl.demos.runner import ScenarioReporter
from kvctl.demos.scenario import ScenarioCluster
from kvctl.lab.cli_emulator.commands import CliEmulator
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.settings import parse_settings
from kvctl_node.errors import ConfigError

PLAYED = [
    pytest.param(name, marks=[pytest.mark.slow] * (name == "grow")) for name in scenario_names()
]


@pytest.mark.parametrize("name", PLAYED)
def test_a_demo_holds_in_the_lab(name: str) -> None:
    scenario = load_bundled_scenario(name)
    result = create_lab_runner(create_lab_run(scenario), scenario, ScenarioReporter()).run()
    assert result.verdict is Verdict.HOLDS, result.reason


@pytest.mark.parametrize(
    ("lines", "refusal"),
    [
        (("kill n1", "kill n1"), ""),
        (("kill n1", "wipe n1"), ""),
        (("kill n1 n2", "start n1"), ""),
        (("isolate @a", "link n1>@b --drop"), ""),
        (("start n9",), "unknown node 'n9'"),
        (("kill @a", "put cart milk --dc a"), "n1 is down"),
        (("put cart milk", "resolve cart"), "requires --value"),
    ],
)
def test_commands_that_no_demo_has_are_taken_or_refused(
    lines: tuple[str, ...], refusal: str
) -> None:
    shell = CliEmulator(Run(parse_settings(["dc=aabb"])))
    *before, last = (shell(line.split()).stderr for line in lines)
    assert not any(before)
    assert refusal in last and bool(last) == bool(refusal)


def test_a_data_center_with_a_long_name_is_refused() -> None:
    cluster = ScenarioCluster(dc={"eu": 1, "us": 1})
    with pytest.raises(ConfigError, match="single-letter"):
        create_lab_run(replace(load_bundled_scenario("quorums"), cluster=cluster))
