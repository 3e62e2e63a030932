"""Tests that the commands of a failure demo import little, and that long ones import at once."""

import json
import os
import subprocess
import sys

import pytest

from kvctl.api import Cluster

pytestmark = pytest.mark.slow

HAS_LAZY_IMPORTS = sys.version_info >= (3, 15)
PROBE = """
import atexit, json, sys, time
from kvctl.__main__ import main

def interrupt(seconds):
    raise KeyboardInterrupt

if "--watch" in sys.argv:
    time.sleep = interrupt
atexit.register(lambda: print(json.dumps(sorted(sys.modules)), file=sys.stderr))
main()
"""
NEVER = (
    "textual",
    "asyncio",
    "kvctl.cluster.doctor",
    "kvctl.cluster.membership.manager",
    "kvctl.extensions",
    "kvctl_node.coordinator",
    "kvctl_node.storage.engine",
)
MODULES_MAX = {
    "status": (205, 265),
    "ls": (115, 200),
    "heal": (195, 245),
    "faults": (185, 235),
    "wait converged": (175, 250),
    "timeline": (155, 260),
    "why k": (180, 205),
    "where k": (155, 195),
    "inspect k": (155, 160),
    "hints": (150, 205),
    "conflicts": (140, 215),
    "gossip -o table": (155, 215),
    "ring -o table": (160, 205),
    "kill n1 n2 --dry-run": (215, 265),
}
"""The most of kvctl's own modules that a command may load, with lazy imports and without."""


def modules_loaded_by(cluster: Cluster, line: str, *, exit_code: int = 0) -> set[str]:
    process = subprocess.run(
        [sys.executable, "-c", PROBE, *line.split()],
        env={**os.environ, **cluster.environment()},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == exit_code, process.stderr
    return set(json.loads(process.stderr.splitlines()[-1]))


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize("line", MODULES_MAX)
def test_a_brief_command_stays_within_its_budget(three_nodes: Cluster, line: str) -> None:
    with three_nodes.client() as client:
        client.put("k", "v")
    modules = modules_loaded_by(three_nodes, line)
    assert modules.isdisjoint(NEVER)
    lazy_max, eager_max = MODULES_MAX[line]
    own = [module for module in modules if module.startswith("kvctl")]
    assert len(own) <= (lazy_max if HAS_LAZY_IMPORTS else eager_max)


@pytest.mark.parametrize(
    ("line", "exit_code", "unused"),
    [
        ("status --watch", -2, "kvctl.cluster.processes.spawn"),
        ("wait seen n3=down --timeout 3s", 124, "kvctl.cluster.processes.readiness"),
    ],
    ids=["status", "wait"],
)
def test_a_command_that_goes_on_leaves_no_import_for_later(
    three_nodes: Cluster, line: str, exit_code: int, unused: str
) -> None:
    assert unused in modules_loaded_by(three_nodes, line, exit_code=exit_code)
