"""A verdict is valid only if the history tests the guarantees, and always gives a reason."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.check import History, HistoryError, Result, check
from kvctl_node.errors import InvalidRequestError
from tests.unit.check.history_builder import one_by_one, told

GOOD = one_by_one("0 write a | 1 read a")


def with_fault(hits: int) -> History:
    """Return a correct history with a network partition that affected `hits` messages."""
    history = told(*GOOD, "nemesis info partition -", "nemesis info partition -")
    *lines, begin, end = history.lines
    fault = {"id": 1, "what": "n1"}
    begin = replace(begin, key=None, value={**fault, "phase": "begin"})
    end = replace(end, key=None, value={**fault, "phase": "end", "hits": hits})
    return History([*lines, begin, end])


def test_a_history_that_shows_the_promise_is_valid() -> None:
    verdict = check(told(*GOOD), "register", promised=["recency"])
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
def test_a_history_that_shows_nothing_is_unknown(
    story: str, promised: str | None, why: str
) -> None:
    verdict = check(told(*one_by_one(story)), "register", promised=promised)
    assert (verdict.result, verdict.why) == (Result.UNKNOWN, why)
    assert check(History([]), "register").why == "The history contains no operations."


def test_a_swap_says_what_it_found_and_so_shows_an_order() -> None:
    swap = told(*one_by_one("0 write a | 0 cas [a;b]"))
    assert check(swap, "register").result is Result.VALID


def test_a_fault_that_hit_nothing_leaves_the_run_unknown() -> None:
    missed = check(with_fault(0), "register", promised=["recency"])
    hit = check(with_fault(3), "register", promised=["recency"])
    assert (missed.result, missed.why) == (Result.UNKNOWN, "The partition fault had no effect.")
    assert hit.result is Result.VALID
    assert hit.to_json()["faults"] == [{"kind": "partition", "hits": 3}]


def test_what_is_not_promised_is_told_and_does_not_count() -> None:
    stale = told(*one_by_one("0 write a | 1 read a | 0 write b | 1 read a"))
    verdict = check(stale, "register", promised=["refusals"])
    assert verdict.result is Result.VALID
    assert verdict.violations == ()
    recency = next(entry for entry in verdict.to_json()["guarantees"] if entry["name"] == "recency")
    assert (recency["promised"], recency["result"]) == (False, "invalid")
    assert "read a after the write of b by process 0" in recency["example"]


@pytest.mark.parametrize(
    ("workload", "promised"), [("registre", ["recency"]), ("register", ["recent"])]
)
def test_an_unknown_name_is_refused(workload: str, promised: list[str]) -> None:
    with pytest.raises(InvalidRequestError):
        check(told(*GOOD), workload, promised=promised)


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
def test_operations_of_another_workload_are_refused_and_not_judged(
    workload: str, lines: list[str], why: str
) -> None:
    with pytest.raises(HistoryError) as raised:
        check(told(*lines), workload, promised=["linearizability"])
    assert raised.value.message == f"line 1: invalid {lines[0].split()[2]} ({why})"


def test_without_a_promise_all_counts_that_the_history_can_show() -> None:
    """Jepsen histories have no final reads and often write the same value many times."""
    verdict = check(told(*GOOD), "register")
    assert verdict.result is Result.VALID
    assert {"linearizability", "recency"} <= verdict.promised
    assert "durability" not in verdict.promised
    repeated = check(told(*GOOD, *GOOD), "register")
    assert repeated.why == "All required guarantees held: linearizability."


@pytest.mark.parametrize(("workload", "write"), [("register", "write"), ("counter", "add")])
def test_a_key_that_could_not_be_read_in_the_end_may_have_lost_all(
    workload: str, write: str
) -> None:
    lines = told(
        *one_by_one(f"0 {write} 1 | 1 read 1 final | 0 {write} 2 | 1 fail read - final")
    ).lines
    history = History(
        replace(line, value=line.value and int(line.value), key="ab"[line.index // 4])
        for line in lines
    )
    verdict = check(history, workload, promised=["durability"])
    assert verdict.why == "The durability check is inconclusive: no final read of key b succeeded."
