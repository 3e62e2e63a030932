"""`kvctl lab find` searches for a minimal run that satisfies an assertion."""

from __future__ import annotations

import pytest

from kvctl.check.shrink import minimize
from kvctl.lab.assertions.parser import Assertion, parse_assertion
from kvctl.lab.search.search import find
from kvctl.lab.search.shrink import play_until, shrink_run
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.settings import parse_settings
from kvctl_node.errors import StoreError

pytestmark = pytest.mark.slow


def holds(claim: Assertion, run: Run) -> bool:
    return claim.evaluate(run.cluster).holds


@pytest.mark.parametrize(
    ("claim", "settings"),
    [
        ("siblings(cart) > 1", "seed=2"),
        ("lost(cart)", "seed=6"),
        ("old(cart)", "r=1 w=1"),
        ("down(n2) by n1", "seed=1"),
    ],
)
def test_a_way_is_found_and_no_step_of_it_can_be_left_out(claim: str, settings: str) -> None:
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


def test_the_same_seed_finds_the_same_way() -> None:
    assertion, settings = parse_assertion("siblings(cart) > 1"), parse_settings(["seed=2"])
    first, second = (find(assertion, settings, runs_max=50) for _ in range(2))
    assert first.run is not None
    assert second.run is not None
    assert first.run.text == second.run.text


def test_what_cannot_be_is_not_found() -> None:
    """This seed's runs also heal links, which the searches above do not cover."""
    result = find(parse_assertion("clients(cart) > 9"), parse_settings(["seed=9"]), runs_max=3)
    assert result.run is None
    assert result.runs == 3


def test_a_claim_about_a_node_that_is_not_there_is_refused_at_once() -> None:
    with pytest.raises(StoreError, match="n9"):
        find(parse_assertion("down(n9)"), parse_settings(), runs_max=3)


def test_a_run_is_shortened_to_what_leads_there() -> None:
    run = Run(None, ["put cart a", "fill 3", "get cart", "crash n3", "time 10s", "restart n3"])
    short = shrink_run(
        Run(None, run.lines[:5]), lambda candidate: candidate.cluster.hosts["n3"].node is None
    )
    assert short.lines == ["crash n3"]


def test_the_fewest_parts_are_those_that_are_needed() -> None:
    attempts = []

    def suffices(parts: list[int]) -> bool:
        attempts.append(len(parts))
        return {3, 40} <= set(parts)

    assert minimize(range(64), suffices) == [3, 40]
    assert len(attempts) < 64


def test_steps_that_only_let_a_timer_run_out_become_one_wait() -> None:
    steps = ["pause n3", *["where cart", "time 100ms"] * 80]
    assertion = parse_assertion("down(n3)")
    short = shrink_run(Run(None, steps), lambda run: assertion.evaluate(run.cluster).holds)
    assert [line.split()[0] for line in short.lines] == ["pause", "time"]
