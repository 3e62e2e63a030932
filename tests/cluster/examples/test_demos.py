"""Tests that demos pass on the console, on real processes, and leave nothing behind.

The other modes are in `tests/dashboard/end_to_end`, and in
`tests/unit/extensions/lab/test_demo_backend.py`.
"""

import json
import re
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.api import Cluster
from kvctl.demos.cluster_fixture import fast_timing
from kvctl.demos.library import load_bundled_scenario, scenario_text
from kvctl.engine.reports import UP
from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local.install import find_jars
from kvctl.extensions.cassandra.local.requirements import check_driver, find_java
from kvctl_node.errors import InvalidRequestError
from tests.cluster.command_process import start_kvctl
from tests.support.demos import DEMOS, in_batches, leftovers_in, play_concurrently
from tests.support.waiting import DEADLINE_S


def run_demo(home: Path, *arguments: str) -> tuple[dict[str, Any], int]:
    """Run a demo, check that it cleaned up, and return its result and exit code."""
    process = start_kvctl(home, *arguments, "-o", "json")
    out, err = process.communicate(timeout=DEADLINE_S)
    assert out, err
    assert leftovers_in(home) == []
    return json.loads(out), process.returncode


def test_a_demo_reports_its_checks_as_json(tmp_path: Path) -> None:
    result, code = run_demo(tmp_path, "demo", "quorums", "--timing", "fast")
    assert (result["verdict"], code) == ("holds", 0), result
    assert len(result["checks"]) >= 5


def step_through(home: Path, *arguments: str) -> None:
    """Run a demo to its end, with Enter already pressed for every step and question."""
    process = start_kvctl(home, "demo", *arguments, "--step", stdin=subprocess.PIPE)
    try:
        out, err = process.communicate("\n" * 100, timeout=DEADLINE_S)
    finally:
        process.kill()
    assert process.returncode == 0, out + err


def play_on_the_console(name: str, home: Path) -> None:
    """Run a demo on an existing cluster if it allows that, and otherwise on a temporary one."""
    scenario = load_bundled_scenario(name)
    if scenario.own_cluster_only:
        step_through(home, name, "--timing", "fast")
        return
    config = scenario.cluster.to_config()
    config = replace(config, timing=fast_timing(config.timing))
    with Cluster(name="mine", home=home, config=config) as cluster:
        try:
            before = cluster.config
            step_through(home, name, "-c", "mine")
            assert not cluster.faults()
            assert {node.state for node in cluster.status().nodes} == {UP}
            assert cluster.config == before
        finally:
            cluster.remove()


@pytest.mark.long
@in_batches(DEMOS)
def test_every_demo_passes_on_the_console(names: list[str], tmp_path: Path) -> None:
    play_concurrently(play_on_the_console, names, tmp_path)


@pytest.mark.long
def test_the_outage_demo_fails_if_the_last_node_loses_its_disk(tmp_path: Path) -> None:
    start = 'run = "kvctl start n2 n3"'
    path = tmp_path / "wiped.toml"
    path.write_text(
        scenario_text("outage").replace(start, f'run = "kvctl wipe n1"\n[[step]]\n{start}')
    )
    result, code = run_demo(tmp_path, "run", str(path), "--timing", "fast")
    failed = [check["claim"] for check in result["checks"] if check["verdict"] == "no"]
    lost = "no acknowledged write is lost"
    wrong = "no read was wrong, or staler than the quorums permit"  # if the load reads a lost key
    assert failed in ([lost], [wrong, lost]), result
    assert code == 1


@pytest.mark.long
def test_only_cassandra_loses_a_concurrent_write(tmp_path: Path) -> None:
    try:
        check_driver()
        find_java()
    except (NodeStartError, InvalidRequestError) as error:
        pytest.skip(error.message)
    if find_jars() is None:
        pytest.skip("Cassandra is not downloaded; run `kvctl up --engine cassandra` once")
    result, code = run_demo(tmp_path, "demo", "last-write-wins", "--timing", "fast")
    assert (result["verdict"], code) == ("holds", 0), result
    found = {check["claim"]: check["found"] for check in result["checks"]}
    assert sorted(found["kvctl kept both writes as siblings"]) == ["bread", "milk"]
    assert found["Cassandra kept only the later write, so bread is lost"] == ["milk"]


@pytest.mark.long
def test_an_interrupted_demo_leaves_nothing_behind(tmp_path: Path) -> None:
    process = start_kvctl(tmp_path, "demo", "handoff")
    assert process.stdout is not None
    for line in process.stdout:
        if line.startswith("3/"):
            break
    assert len(leftovers_in(tmp_path)) > 4, "the cluster should be running at this point"
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=DEADLINE_S)
    assert (process.returncode, err) == (-signal.SIGINT, "")
    assert leftovers_in(tmp_path) == []


@pytest.mark.long
def test_each_phase_of_the_outage_demo_shows_only_its_own_requests(tmp_path: Path) -> None:
    """A presenter talks before each fault, while the load keeps running."""
    path = tmp_path / "paced.toml"
    path.write_text(scenario_text("outage").replace('say = "Kill', 'sleep = "2s"\nsay = "Kill'))
    process = start_kvctl(tmp_path, "run", str(path), "--timing", "fast")
    out, err = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == 0, out + err
    _, outage = out.split("killed n2")
    assert re.findall(r"^ +[0-9.]+s +([0-9,]+) ", outage, re.MULTILINE)[0] == "0"
    assert re.search(r"# +stale +[0-9]+", outage)
    assert "check passed: no read was wrong" in outage
