"""Tests that `@NAME` selects a zone if no data center has that name."""

import pytest

from kvctl.demos.command_executor import run_on_engine
from kvctl.engine.node_selectors import select_nodes
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings


def test_a_data_center_takes_precedence_over_a_zone() -> None:
    config = parse_settings(["dc=aabb", "zones=xbxy"]).config
    assert select_nodes(config, ["@b"]) == ("n3", "n4")
    assert select_nodes(config, ["@x"]) == ("n1", "n3")


@pytest.mark.parametrize(
    ("line", "code"),
    [
        *((line, 0) for line in ("kill @b", "isolate @b", "partition @a @b,@c")),
        *((line, 0) for line in ("link @a>@b --drop", "where k --without @b")),
        *((line, 2) for line in ("kill @d", "kill @", "put k v --dc a")),
    ],
)
def test_commands_accept_a_zone_as_a_selector_but_not_as_a_data_center(
    line: str, code: int
) -> None:
    engine = LabEngine(Run(parse_settings(["zones=abbcc"])))
    result = run_on_engine(engine, line.split(), b"")
    assert result.code == code, result.stderr
