"""Tests for what `kvctl doctor` reports after an interrupted membership change."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.cluster.membership.diagnoses import membership_diagnoses
from kvctl.cluster.membership.local_deployment import LockedLocalDeployment
from kvctl.engine.inventory import Diagnosis
from kvctl.engine.up_options import UpOptions
from kvctl.text.command_hints import format_hint
from tests.unit.cluster.membership.test_finalize import locked_state
from tests.unit.cluster.membership.test_progress import NAMES, changes_response

pytestmark = pytest.mark.ci
Diagnose = Callable[..., list[Diagnosis]]


@pytest.fixture
def diagnose(tmp_path: Path) -> Diagnose:
    """Return a function that examines the cluster `shop`, whose nodes give scripted responses."""

    def run(down: str = "", wiped: str = "", nodes: int = 3, **fields: Any) -> list[Diagnosis]:
        state = locked_state(tmp_path, UpOptions(nodes=nodes))
        responses = {
            name: changes_response(name, **fields) for name in NAMES if name not in down.split()
        }
        for name in wiped.split():
            responses[name] = replace(responses[name], uuid=f"new-disk-of-{name}")
        found = membership_diagnoses(LockedLocalDeployment(state), responses)
        return [item._replace(fix=format_hint(item.fix, "shop")) for item in found]

    return run


@pytest.mark.parametrize(
    ("situation", "expected"),
    [
        ({}, []),
        ({"pending": True, "wiped": "n1"}, []),
        ({"pending": True, "lost": ("n3",), "down": "n3"}, []),
        ({"pending": True, "wiped": "n1 n2"}, [("stalled_change", "shop", True)]),
        ({"pending": True, "wiped": "n1 n2", "down": "n3"}, [("stalled_change", "shop", False)]),
        ({"nodes": 4}, [("no_member", "n4", True)]),
        ({"lost": ("n3",), "down": "n3"}, [("lost_member", "n3", False)]),
        ({"lost": ("n3",), "wiped": "n3"}, [("lost_member", "n3", False)]),
        ({"lost": ("n3",), "wiped": "n1 n3", "down": "n2"}, [("lost_member", "n3", False)]),
        ({"lost": ("n3",), "wiped": "n1 n3"}, [("lost_member", "n3", True)]),
    ],
)
def test_a_vote_is_bypassed_only_if_every_node_responds_and_too_few_can_vote(
    diagnose: Diagnose, situation: dict[str, Any], expected: list[tuple[str, str, bool]]
) -> None:
    found = diagnose(**situation)
    assert [(item.kind, item.subject, item.apply_fix is not None) for item in found] == expected


@pytest.mark.parametrize("situation", [{"down": "n3"}, {"wiped": "n3"}])
def test_the_commands_for_a_lost_member_name_its_cluster(
    diagnose: Diagnose, situation: dict[str, str]
) -> None:
    """`doctor` examines every cluster, so a command without `-c` could change a different one."""
    [diagnosis] = diagnose(lost=("n3",), **situation)
    assert set(re.findall(r"`kvctl (\S+ ?[^\s`]*)", diagnosis.fix)) == {"-c shop"}


def test_lost_members_are_removed_together(diagnose: Diagnose) -> None:
    found = diagnose(lost=("n1", "n3"), down="n1 n3")
    assert ["node rm n1 n3 --lost" in diagnosis.fix for diagnosis in found] == [True, True]
