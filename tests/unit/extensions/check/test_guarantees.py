"""Tests that every checker accepts correct histories and identifies a violating operation."""

import random

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from kvctl.extensions.check import Guarantee, History, Outcome, Result, check
from kvctl.extensions.check.models import MODELS
from tests.unit.extensions.check.history_builder import (
    SingleCopyStore,
    followed_by,
    make_history,
    sequential,
    with_value,
)

WORKLOADS = sorted(MODELS)


def check_result(history: History, guarantee: Guarantee, workload: str = "register") -> Result:
    verdict = check(history, workload, promised=[guarantee])
    [finding] = [candidate for candidate in verdict.findings if candidate.guarantee is guarantee]
    return finding.result


def history_with_final_read(seed: int, workload: str) -> History:
    """Return a correct single-key history that ends with a final read."""
    store = SingleCopyStore(random.Random(seed), workload)
    history = store.run(30)
    assume(history.count(Outcome.OK) > 5)
    history = followed_by(history, "last invoke read - final", "last ok read - final")
    return with_value(history, -1, store.final_value())


@pytest.mark.slow
@pytest.mark.parametrize("workload", WORKLOADS)
@settings(max_examples=20, deadline=None)
@given(seed=st.integers(0, 1 << 32))
def test_single_copy_store_violates_no_guarantee(workload: str, seed: int) -> None:
    verdict = check(history_with_final_read(seed, workload), workload, promised=list(Guarantee))
    assert verdict.violations == ()


@pytest.mark.ci
@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(seed=st.integers(0, 1 << 32))
def test_final_read_of_an_overwritten_value_is_a_lost_write(seed: int) -> None:
    history = history_with_final_read(seed, "register")
    writes = [op for op in history.operations if op.f == "write" and op.outcome == "ok"]
    older = [op for op in writes if any(op.precedes(other) for other in writes)]
    assume(older)
    wrong = with_value(history, -1, random.Random(seed).choice(older).value)
    violations = check(wrong, "register", promised=list(Guarantee)).violations
    expected = {Guarantee.DURABILITY, Guarantee.RECENCY, Guarantee.LINEARIZABILITY}
    assert expected <= {violation.guarantee for violation in violations}


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("workload", ["set", "cart", "append", "counter"])
@settings(max_examples=20, deadline=None)
@given(seed=st.integers(0, 1 << 32))
def test_final_read_missing_an_acknowledged_add_is_a_lost_write(workload: str, seed: int) -> None:
    history = history_with_final_read(seed, workload)
    removed = {op.value for op in history.operations if op.f == "remove"}
    added = [
        op.value
        for op in history.operations
        if op.f in ("add", "append") and op.outcome == "ok" and op.value not in removed
    ]
    assume(added)
    final_value = history.lines[-1].value
    if workload == "counter":
        least = sum(added)
        wrong = with_value(history, -1, least - 1)
    else:
        lost = random.Random(seed).choice(added)
        wrong = with_value(history, -1, tuple(x for x in final_value if x != lost))
    assert check_result(wrong, Guarantee.DURABILITY, workload) is Result.INVALID


@pytest.mark.parametrize(
    ("guarantee", "story", "right", "wrong"),
    [
        (Guarantee.DURABILITY, "0 write a | 0 write b saw= | 1 read {} final", "a,b", "b"),
        (Guarantee.REFUSALS, "0 fail write a | 1 read {}", "-", "a"),
        (Guarantee.REFUSALS, "0 write a | 1 read {}", "a", "x"),
        (Guarantee.REFUSALS, "0 write a | 1 read {} | 0 write b", "a", "b"),
        (Guarantee.DELETES, "0 write a | 0 delete - saw=a | 1 read {} final", "-", "a"),
        (
            Guarantee.DELETES,
            "0 write a | 0 info write b saw=a | 2 delete - saw=b | 1 read {} final",
            "-",
            "a",
        ),
        (Guarantee.RECENCY, "0 write a | 0 write b | 1 read {}", "b", "a"),
        (Guarantee.READ_YOUR_WRITES, "0 write a | 0 read {}", "a", "-"),
        (Guarantee.MONOTONIC_READS, "0 write a | 0 info write b | 1 read b | 1 read {}", "b", "a"),
        (Guarantee.MONOTONIC_READS, "0 write a | 0 info write b | 1 read b | 1 read {}", "b", "-"),
        (
            Guarantee.WRITES_FOLLOW_READS,
            "0 info write a | 1 read a | 1 write b saw= | 2 read {}",
            "b,a",
            "b",
        ),
        (Guarantee.SIBLINGS, "0 write a | 0 write b saw= | 1 read {}", "a,b", "b,b"),
        (Guarantee.SIBLINGS, "0 write a | 0 write b saw=a | 1 read {}", "b", "a,b"),
        (Guarantee.CONVERGENCE, "0 write a | 1 read a final | 1 read {} final", "a", "-"),
    ],
)
def test_checker_accepts_the_correct_read_and_rejects_the_wrong_one(
    guarantee: Guarantee, story: str, right: str, wrong: str
) -> None:
    for read, result in ((right, Result.VALID), (wrong, Result.INVALID)):
        assert check_result(make_history(*sequential(story.format(read))), guarantee) is result


@pytest.mark.parametrize(
    ("guarantee", "story"),
    [
        # The missing value was superseded transitively, or by a write that had seen its delete.
        (
            Guarantee.DURABILITY,
            "0 write a | 0 info write b saw=a | 2 write c saw=b | 1 read c final",
        ),
        (Guarantee.DURABILITY, "0 write a | 0 delete - | 2 write c saw=- | 1 read c final"),
        # An indeterminate delete may not have been applied.
        (Guarantee.DELETES, "0 write a | 0 info delete - saw=a | 1 read a final"),
        # Session guarantees cover only a process's own reads and writes.
        (Guarantee.READ_YOUR_WRITES, "0 write a | 1 read -"),
        (Guarantee.MONOTONIC_READS, "0 write a | 1 read a | 1 read a | 2 read -"),
    ],
)
def test_apparent_violations_are_valid(guarantee: Guarantee, story: str) -> None:
    assert check_result(make_history(*sequential(story)), guarantee) is Result.VALID


def test_reading_a_rejected_write_is_reported_as_such() -> None:
    verdict = check(make_history(*sequential("0 fail write a | 1 read a")), "register")
    assert "read a although the write of a by process 0 was rejected" in verdict.why


def test_a_read_during_a_write_may_miss_it() -> None:
    before = sequential("0 write a")
    during = ("0 invoke write b", "1 invoke read -", "0 ok write b", "1 ok read a")
    assert check_result(make_history(*before, *during), Guarantee.RECENCY) is Result.VALID


@pytest.mark.parametrize(
    ("left", "result"), [("y", Result.VALID), ("x;y", Result.VALID), ("x", Result.INVALID)]
)
def test_cart_may_resurrect_removed_items_but_not_lose_items(left: str, result: Result) -> None:
    history = make_history(*sequential(f"0 add x | 0 add y | 0 remove x | 1 read [{left}] final"))
    assert check_result(history, Guarantee.DURABILITY, "cart") is result


def test_duplicate_values_can_only_be_checked_for_linearizability() -> None:
    history = make_history(*sequential("0 write a | 0 write a | 1 read a"))
    assert check(history, "register", promised=["recency"]).result is Result.UNKNOWN
    assert check(history, "register", promised=["linearizability"]).result is Result.VALID


@pytest.mark.parametrize("guarantee", [Guarantee.DELETES, Guarantee.RECENCY])
@pytest.mark.parametrize(
    ("removal", "final", "result"),
    [
        ("remove", "[b]", Result.VALID),
        ("remove", "[a;b]", Result.INVALID),
        ("info remove", "[a;b]", Result.VALID),
        ("fail remove", "[a;b]", Result.VALID),
    ],
)
def test_removed_element_must_not_return_to_a_crdt_set(
    guarantee: Guarantee, removal: str, final: str, result: Result
) -> None:
    history = make_history(*sequential(f"0 add a | 0 add b | 0 {removal} a | 1 read {final} final"))
    assert check_result(history, guarantee, "crdt-set") is result
    assert check_result(history, Guarantee.RECENCY, "cart") is Result.VALID


OVERLAPPING = ("0 invoke add a", "1 invoke remove a", "1 ok remove a", "0 ok add a")
OBSERVED = (OVERLAPPING[0], *sequential("2 read [a]"), *OVERLAPPING[1:])


@pytest.mark.parametrize(
    ("lines", "final", "violated"),
    [
        (OVERLAPPING, "[a]", set()),
        (OVERLAPPING, "[]", set()),
        (sequential("0 info add a | 1 remove a"), "[a]", set()),
        (sequential("1 remove a | 0 add a"), "[a]", set()),
        (sequential("1 remove a | 0 add a"), "[]", {"durability", "recency"}),
        (OBSERVED, "[a]", {"durability", "recency", "deletes"}),
    ],
)
def test_a_removal_must_win_only_if_it_followed_the_addition(
    lines: tuple[str, ...], final: str, violated: set[str]
) -> None:
    history = make_history(*lines, *sequential(f"3 read {final} final"))
    verdict = check(history, "crdt-set", promised=["durability", "recency", "deletes"])
    assert {violation.guarantee for violation in verdict.violations} == violated
