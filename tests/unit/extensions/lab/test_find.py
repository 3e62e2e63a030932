"""Tests that `kvctl lab find` searches for a minimal run that satisfies an assertion."""

import pytest

from kvctl.extensions.check.shrink import minimize
from kvctl.extensions.lab.assertions.parser import Assertion, parse_assertion
from kvctl.extensions.lab.search.search import find
from kvctl.extensions.lab.search.shrink import play_until, shrink_run
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl_node.errors import StoreError

pytestmark = pytest.mark.slow


def holds(assertion: Assertion, run: Run) -> bool:
    return assertion.evaluate(run.cluster).holds


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize(
    ("claim", "settings"),
    [
        ("siblings(cart) > 1", "seed=2"),
        ("lost(cart)", "seed=6"),
        ("old(cart)", "r=1 w=1"),
        ("down(n2) by n1", "seed=1"),
    ],
)
def test_search_finds_a_minimal_run(claim: str, settings: str) -> None:
    """The seeds are chosen so that the search succeeds early."""
    assertion = parse_assertion(claim)
    result = find(assertion, parse_settings(settings.split()), runs_max=100)
    assert result.run is not None
    assert holds(assertion, result.run)
    lines = result.run.lines
    for left_out in range(len(lines)):
        fewer = lines[:left_out] + lines[left_out + 1 :]
        assert (
            play_until(Run(result.run.settings), fewer, lambda run: holds(assertion, run)) is None
        )


@pytest.mark.ci
def test_same_seed_finds_the_same_run() -> None:
    assertion, settings = parse_assertion("siblings(cart) > 1"), parse_settings(["seed=2"])
    first, second = (find(assertion, settings, runs_max=50) for _ in range(2))
    assert first.run is not None
    assert second.run is not None
    assert first.run.text == second.run.text


def test_impossible_assertion_is_not_found() -> None:
    """This seed's runs also heal links, which the searches above do not cover."""
    result = find(parse_assertion("clients(cart) > 9"), parse_settings(["seed=9"]), runs_max=3)
    assert result.run is None
    assert result.runs == 3


def test_assertion_on_an_unknown_node_is_rejected_before_searching() -> None:
    with pytest.raises(StoreError, match="n9"):
        find(parse_assertion("down(n9)"), parse_settings(), runs_max=3)


def test_shrinking_removes_irrelevant_steps() -> None:
    run = Run(None, ["put cart a", "fill 3", "get cart", "crash n3", "time 10s", "restart n3"])
    short = shrink_run(
        Run(None, run.lines[:5]), lambda candidate: candidate.cluster.hosts["n3"].node is None
    )
    assert short.lines == ["crash n3"]


def test_minimize_keeps_only_the_required_items() -> None:
    attempts = []

    def suffices(parts: list[int]) -> bool:
        attempts.append(len(parts))
        return {3, 40} <= set(parts)

    assert minimize(range(64), suffices) == [3, 40]
    assert len(attempts) < 64


@pytest.mark.ci
def test_shrinking_merges_waits_into_one_step() -> None:
    steps = ["pause n3", *["where cart", "time 100ms"] * 80]
    assertion = parse_assertion("down(n3)")
    short = shrink_run(Run(None, steps), lambda run: assertion.evaluate(run.cluster).holds)
    assert [line.split()[0] for line in short.lines] == ["pause", "time"]


@pytest.mark.ci
def test_an_assertion_that_already_holds_needs_no_steps() -> None:
    result = find(parse_assertion("runs(n1)"), parse_settings(), runs_max=1)
    assert (result.run.lines, result.runs) == ([], 0)
