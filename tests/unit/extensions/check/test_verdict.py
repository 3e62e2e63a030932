"""Tests that a verdict has a reason, and is valid only if the history tests the guarantees."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.check import History, HistoryError, Result, check
from kvctl_node.errors import InvalidRequestError
from tests.unit.extensions.check.history_builder import make_history, sequential

GOOD = sequential("0 write a | 1 read a")


def with_fault(hits: int) -> History:
    """Return a correct history with a network partition that affected `hits` messages."""
    history = make_history(*GOOD, "nemesis info partition -", "nemesis info partition -")
    *lines, begin, end = history.lines
    fault = {"id": 1, "what": "n1"}
    begin = replace(begin, key=None, value={**fault, "phase": "begin"})
    end = replace(end, key=None, value={**fault, "phase": "end", "hits": hits})
    return History([*lines, begin, end])


def test_history_that_exercises_the_guarantee_is_valid() -> None:
    verdict = check(make_history(*GOOD), "register", promised=["recency"])
    assert (verdict.result, verdict.why) == (Result.VALID, "All required guarantees held: recency.")
    assert verdict.operations == {"ok": 2, "fail": 0, "info": 0}


@pytest.mark.parametrize(
    ("story", "promised", "why"),
    [
        ("0 info write a", "recency", "No operation was acknowledged."),
        ("0 fail write a", "recency", "No operation was acknowledged."),
        ("0 fail write a | 1 read - final", None, "No operation was acknowledged."),
        ("0 write a", "recency", "The history contains no operations that test recency."),
        ("0 write a", None, "The history contains no operations that test linearizability."),
        (
            "0 read - | 0 fail write a | 1 read - final",
            "durability",
            "The history contains no operations that test durability.",
        ),
    ],
)
def test_history_that_exercises_nothing_is_unknown(
    story: str, promised: str | None, why: str
) -> None:
    verdict = check(make_history(*sequential(story)), "register", promised=promised)
    assert (verdict.result, verdict.why) == (Result.UNKNOWN, why)
    assert check(History([]), "register").why == "The history contains no operations."


def test_compare_and_swap_counts_as_a_test_of_linearizability() -> None:
    swap = make_history(*sequential("0 write a | 0 cas [a;b]"))
    assert check(swap, "register").result is Result.VALID


def test_fault_without_effect_makes_the_verdict_unknown() -> None:
    missed = check(with_fault(0), "register", promised=["recency"])
    hit = check(with_fault(3), "register", promised=["recency"])
    assert (missed.result, missed.why) == (Result.UNKNOWN, "The partition fault had no effect.")
    assert hit.result is Result.VALID
    assert hit.to_json()["faults"] == [{"kind": "partition", "hits": 3}]


def test_violation_of_an_unrequired_guarantee_is_reported_but_does_not_fail() -> None:
    stale = make_history(*sequential("0 write a | 1 read a | 0 write b | 1 read a"))
    verdict = check(stale, "register", promised=["refusals"])
    assert verdict.result is Result.VALID
    assert verdict.violations == ()
    recency = next(entry for entry in verdict.to_json()["guarantees"] if entry["name"] == "recency")
    assert (recency["promised"], recency["result"]) == (False, "invalid")
    assert "read a after the write of b by process 0" in recency["example"]


@pytest.mark.parametrize(
    ("workload", "promised"), [("registre", ["recency"]), ("register", ["recent"])]
)
def test_unknown_workload_or_guarantee_is_rejected(workload: str, promised: list[str]) -> None:
    with pytest.raises(InvalidRequestError):
        check(make_history(*GOOD), workload, promised=promised)


@pytest.mark.parametrize(
    ("workload", "lines", "why"),
    [
        (
            "register",
            ["0 invoke add a"],
            "the register workload supports only read, write, delete, cas, not add",
        ),
        ("register", ["0 invoke cas a"], "a is not a valid cas value in the register workload"),
        (
            "set",
            ["0 invoke read -", "0 ok read a"],
            "a is not a valid read value in the set workload",
        ),
        ("set", ["0 invoke remove a"], "the set workload supports only read, add, not remove"),
        (
            "append",
            ["0 invoke read -", "0 ok read a"],
            "a is not a valid read value in the append workload",
        ),
        ("counter", ["0 invoke add a"], "a is not a valid add value in the counter workload"),
    ],
)
def test_operations_from_another_workload_are_rejected(
    workload: str, lines: list[str], why: str
) -> None:
    with pytest.raises(HistoryError) as raised:
        check(make_history(*lines), workload, promised=["linearizability"])
    assert raised.value.message == f"line 1: invalid {lines[0].split()[2]} ({why})"


def test_default_guarantees_are_those_that_the_history_can_test() -> None:
    """Jepsen histories have no final reads and often write the same value many times."""
    verdict = check(make_history(*GOOD), "register")
    assert verdict.result is Result.VALID
    assert {"linearizability", "recency"} <= verdict.promised
    assert "durability" not in verdict.promised
    repeated = check(make_history(*GOOD, *GOOD), "register")
    assert repeated.why == "All required guarantees held: linearizability."


@pytest.mark.parametrize(("workload", "write"), [("register", "write"), ("counter", "add")])
def test_failed_final_read_makes_durability_inconclusive(workload: str, write: str) -> None:
    lines = make_history(
        *sequential(f"0 {write} 1 | 1 read 1 final | 0 {write} 2 | 1 fail read - final")
    ).lines
    history = History(
        replace(line, value=line.value and int(line.value), key="ab"[line.index // 4])
        for line in lines
    )
    verdict = check(history, workload, promised=["durability"])
    assert verdict.why == "The durability check is inconclusive: no final read of key b succeeded."
