"""Tests for what the plugins add to a pytest run. Each runs pytest on a small file of its own."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.fixture
def run(tmp_path):
    """A function that runs the tests in `source` with this project's configuration."""

    def run(source, *options, name="test_sample.py"):
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"import os, threading, time\nimport pytest\n{source}")
        project = ["-c", ROOT / "pyproject.toml", "--rootdir", tmp_path, "-p", "tests.conftest"]
        return subprocess.run(
            [sys.executable, "-m", "pytest", "-v", *project, *options, path],
            cwd=ROOT,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )

    return run


def passed(result):
    lines = result.stdout.splitlines()
    return [line.split("::")[1].split()[0] for line in lines if " PASSED" in line]


def test_a_simulation_leaves_the_time_limit_in_force(run):
    result = run("""
import kvctl, signal

@kvctl.simulate(runs=1, faults=[])
def simulation(sim):
    sim.run(lambda: (signal.alarm(0), time.sleep(3000)))

def test_timer():
    simulation()
    assert signal.getitimer(signal.ITIMER_REAL)[0] > 0
""")
    assert passed(result) == ["test_timer"], result.stdout


def test_a_hang_in_the_teardown_of_a_failed_test_ends_the_run_with_its_stack(run):
    result = run("""
@pytest.fixture
def stuck_server():
    yield
    threading.Event().wait()

@pytest.mark.timeout(2)
def test_blocked(stuck_server):
    threading.Event().wait()
""")
    assert result.returncode == 1
    assert "in stuck_server" in result.stdout


def test_each_option_adds_its_tier_and_passed_tests_are_not_repeated(run, tmp_path):
    source = """
@pytest.mark.sample("a", ci=["b"])
@pytest.mark.parametrize("case", "abc")
def test_x(case): pass

@pytest.mark.parametrize("case", "ab")
def test_skipped_in_the_first_run(case):
    if not os.path.exists(__file__ + ".passed"):
        pytest.skip("first run")

@pytest.mark.long
@pytest.mark.parametrize("case", [
    pytest.param("a", marks=pytest.mark.ci),
    pytest.param("b", marks=pytest.mark.ci(even_if_long=True)),
])
def test_long(case): pass

def test_skipped_elsewhere(): pytest.skip("first run")
"""
    option = f"--passed-file={tmp_path}/test_sample.py.passed"
    first = run(source, option)
    assert passed(first) == ["test_x[a]"]
    summary = [line for line in first.stdout.splitlines() if line.startswith("SKIPPED")]
    assert summary == ["SKIPPED [3] first run"]
    assert passed(run(source, option, "--ci")) == [
        "test_x[b]",
        "test_skipped_in_the_first_run[a]",
        "test_skipped_in_the_first_run[b]",
        "test_long[b]",
    ]
    assert passed(run(source, option, "--long")) == ["test_x[c]", "test_long[a]"]


def test_a_failure_does_not_make_the_next_run_repeat_the_other_tests(run, tmp_path):
    source = """
def test_good(): pass
def test_bad(): assert False
"""
    option = f"--passed-file={tmp_path}/passed"
    assert passed(run(source, option)) == ["test_good"]
    assert "1 failed, 1 deselected" in run(source, option).stdout


def test_pytest_rewrites_the_assertions_of_users_but_not_those_of_kvctl(run):
    source = """
def test_rewriting():
    pytest.register_assert_rewrite("kvctl.extensions.simulated_cluster")
    pytest.register_assert_rewrite("kvctl_node.core", "kvctl.demos")
    from importlib.util import find_spec
    from kvctl.extensions.simulated_cluster import hosts
    from kvctl_node.core import node

    assert "@pytest_ar" not in {*vars(hosts), *vars(node)}
    assert find_spec("kvctl.demos.exercises.test_lesson1").loader is __loader__
    assert "@pytest_ar" in globals()
"""
    result = run(source, name="kvctl/check_orders.py")
    assert passed(result) == ["test_rewriting"], result.stdout
