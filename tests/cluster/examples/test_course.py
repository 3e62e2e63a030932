"""Tests that the exercises, as students get them, accept only a correct solution."""

import re
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kvctl.demos.command_executor import run_in_process

SOLUTIONS = sorted((Path(__file__).parent / "course_solutions").glob("*.py"))
MISTAKES = [
    (1, "if node not in found:", "if True:"),
    (1, 'bisect_left(self.tokens, (position(key), ""))', "position(key) % len(self.tokens)"),
    (2, 'r=2, mode="strict"', "r=2"),
    (2, 'w=2, mode="strict"', "w=2"),
    (2, "r=2", "r=1"),
    (2, "w=2", "w=1"),
    (2, "r=2", "r=3"),
    (2, "w=2", "w=3"),
    (3, ", context=result.context", ""),
    (3, "context=result.context", "blind=True"),
    (3, "result.context", "client.get(key).context"),
    (4, "local.records.items() ^ remote", "local.records.items() - remote"),
    (4, "local.hash == remote.hash", "False"),
    (5, "sign = -1 if amount < 0 else 1", "sign = 1"),
    (5, "max(self.subtotals.get(entry, 0), subtotal)", "self.subtotals.get(entry, 0) + subtotal"),
    (6, "except kvctl.ConditionFailedError", "except kvctl.StoreError"),
    (6, "continue", "return False"),
    (6, "while True", "for _ in range(3)"),
    (6, "account.revision", "client.get(key).revision"),
    (6, "continue", "continue\n        except kvctl.IndeterminateError: return False"),
    (6, "continue", "continue\n        except kvctl.IndeterminateError: return True"),
    (7, "=current.revision", "=current.revision if change < 0 else None"),
    (7, ", if_revision=current.revision", ""),
    (7, "decisions[transfer_id] = accepted", 'account["decisions"] = {transfer_id: accepted}'),
    (7, "decisions[transfer_id] = accepted", "if accepted: decisions[transfer_id] = True"),
    (
        7,
        "debited =",
        "if transfer_id.encode() in client.get(source).value: return True\n    debited =",
    ),
    (7, "continue", "continue\n        except kvctl.IndeterminateError: pass"),
]
"""Tempting wrong answers: a lesson, and one edit to its solution."""


@pytest.fixture
def course(tmp_path):
    assert run_in_process("default", ["demo", "--exercises", str(tmp_path)], b"").code == 0
    return tmp_path


def run_tests(course, *options):
    """Return whether each test passed, by lesson."""
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "--tb=short",
        "-pno:hypothesispytest",
        "--junitxml=report.xml",
        *options,
    ]
    output = subprocess.run(command, cwd=course, capture_output=True, text=True, check=False).stdout
    print(output)
    results = {}
    for case in ElementTree.parse(course / "report.xml").iter("testcase"):
        assert case.find("error") is None and case.find("skipped") is None
        results.setdefault(case.get("classname"), []).append(case.find("failure") is None)
    return results


@pytest.mark.long
def test_every_lesson_fails_on_its_starter(course):
    assert [all(passed) for passed in run_tests(course, "--kvctl-runs=20").values()] == [False] * 7


@pytest.mark.long
def test_every_test_passes_on_the_solutions(course):
    for solution in SOLUTIONS:
        (course / solution.name).write_text(solution.read_text())
    assert [all(passed) for passed in run_tests(course).values()] == [True] * 7


@pytest.mark.ci
@pytest.mark.parametrize(
    "mistakes",
    [
        [mistake for mistake in MISTAKES if mistake[0] in (1, 4, 5)],
        pytest.param(MISTAKES, marks=pytest.mark.long),
    ],
)
def test_every_tempting_mistake_is_caught(course, mistakes):
    for number, (lesson, right, wrong) in enumerate(mistakes):
        solution, module = SOLUTIONS[lesson - 1], f"mistake{number}"
        assert right in solution.read_text()
        (course / f"{module}.py").write_text(solution.read_text().replace(right, wrong))
        tests = (course / f"test_lesson{lesson}.py").read_text()
        (course / f"test_{module}.py").write_text(tests.replace(solution.stem, module))
    results = run_tests(course, *(f"test_mistake{number}.py" for number in range(len(mistakes))))
    verdicts = zip(mistakes, results.values(), strict=True)
    assert [mistake for mistake, passed in verdicts if all(passed)] == []


@pytest.mark.long
def test_pytest_options_replace_the_runs_and_the_seed(course):
    def report(*options):
        run_tests(course, "test_lesson7.py", "-x", "--kvctl-runs=3", *options)
        return re.search(r'Run 1 of 3 .*?replay="(\d+)', (course / "report.xml").read_text(), re.S)

    assert report()[1] != report("--kvctl-seed=1")[1]


def test_writing_the_exercises_again_keeps_a_students_work(course):
    (course / "lesson1_ring.py").write_text("mine")
    (course / "lesson3_cart.py").unlink()
    assert run_in_process("default", ["demo", "--exercises", str(course)], b"").code == 0
    assert (course / "lesson1_ring.py").read_text() == "mine"
    assert "def add_item" in (course / "lesson3_cart.py").read_text()
