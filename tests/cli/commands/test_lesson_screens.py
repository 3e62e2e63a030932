"""Tests that each output of the course's exercises fits a screen of 80x24, on real processes."""

import re
from collections.abc import Callable, Iterator

import pytest

from kvctl import Cluster
from kvctl.manual.pages import page_source
from tests.cli.cli_run import Command

pytestmark = [pytest.mark.slow, pytest.mark.ci]

COLUMNS, ROWS = 80, 24
Run = Callable[[str], str]


@pytest.fixture
def run(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    """A function that runs a command on five nodes, and fails unless its output fits a screen."""

    def run(line: str) -> str:
        result = kvctl(*line.split(), terminal=True, typed=b"\n")
        text = result.text + re.sub(r".*\x1b\[2K", "", result.stderr)  # A progress bar is erased.
        assert result.code in (0, 1), text
        screen = [f"$ kvctl {line}", *text.splitlines()]
        rows = sum(max(1, -(-len(row) // COLUMNS)) for row in screen)
        assert rows < ROWS, f"`{line}` leaves no row for the next prompt:\n{text}"
        return text

    with Cluster(nodes=5) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        monkeypatch.setenv("COLUMNS", str(COLUMNS))
        monkeypatch.setenv("NO_COLOR", "1")
        yield run


def test_the_explanations_that_the_course_names(run: Run) -> None:
    course = page_source("learn") + page_source("learn-reference")
    commands = dict.fromkeys(re.findall(r"`kvctl ([^`]+)`", course))
    lines = [line for line in commands if re.search("explain|--(compare|dry-run|heartbeats)", line)]
    assert {"ring --compare", "kill n1 n2 --dry-run", "config explain"} <= {*lines}
    run("put user:1 alice")
    for line in (*lines, "config show", "why user:1", "inspect user:1"):
        run(line)


def test_a_partition(run: Run) -> None:
    run("partition n1,n2 n3,n4,n5 --dry-run")
    run("partition n1,n2 n3,n4,n5")
    run("wait noticed")
    for number in range(1, 6):
        run(f"put key{number} v --via n{number}")
    assert "f1" in run("gossip --explain")
    assert "waiting" in run("hints --explain")


def test_the_cost_of_w_1(run: Run) -> None:
    for line in ("isolate n1", "wait noticed", "put k v -w 1 --via n1", "wipe n1 --force", "heal"):
        run(line)
    assert "lost" in run("why k")
    run("timeline")


def test_concurrent_writes(run: Run, kvctl: Command) -> None:
    context = kvctl("put", "user:1", "a", "--via", "n1", "-o", "json").document["context"]
    for node in ("n2", "n3"):
        run(f"put user:1 from-{node} --via {node} --context {context}")
    assert "sibling" in run("why user:1")
    assert "user:1" in run("conflicts --explain")
