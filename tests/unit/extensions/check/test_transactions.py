"""Tests for serializability of multi-key transactions in Elle's format."""

import random
from collections.abc import Iterable
from itertools import chain, permutations
from typing import Any

import pytest

from kvctl.extensions.check import History, Result, check
from kvctl.extensions.check.history.edn import Keyword, write_edn

CONCURRENT_TRANSACTIONS = """
{:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:r :y nil]]}
{:process 1, :type :invoke, :f :txn, :value [[:append :x 2] [:append :y 1]]}
{:process 0, :type :ok,     :f :txn, :value [[:append :x 1] [:r :y %s]]}
{:process 1, :type :ok,     :f :txn, :value [[:append :x 2] [:append :y 1]]}
{:process 2, :type :invoke, :f :txn, :value [[:r :x nil]]}
{:process 2, :type :ok,     :f :txn, :value [[:r :x [1 2]]]}
"""


@pytest.mark.parametrize(("seen", "result"), [("nil", Result.VALID), ("[1]", Result.INVALID)])
def test_dependency_cycle_violates_serializability(seen: str, result: Result) -> None:
    """Each key is linearizable, but x and y order the two transactions differently."""
    history = History.parse(CONCURRENT_TRANSACTIONS % seen)
    assert check(history, "append", promised=["linearizability"]).result is Result.VALID
    verdict = check(history, "append")
    assert verdict.result is result
    if result is Result.INVALID:
        assert verdict.why == (
            "serializability was violated: these transactions form a dependency cycle: "
            "(append x 1, read y [1]) -> (append x 2, append y 1)."
        )


UNREAD_APPENDS = """
{:process 0, :type :invoke, :f :txn, :value [[:r :x nil] [:append :y 1]]}
{:process 1, :type :invoke, :f :txn, :value [[:r :y nil] [:append :x 1]]}
{:process 0, :type :ok,     :f :txn, :value [[:r :x []] [:append :y 1]]}
{:process 1, :type :%s,     :f :txn, :value [[:r :y []] [:append :x 1]]}
"""


@pytest.mark.parametrize(("end", "result"), [("ok", Result.INVALID), ("info", Result.VALID)])
def test_unread_append_is_ordered_after_all_reads(end: str, result: Result) -> None:
    verdict = check(History.parse(UNREAD_APPENDS % end), "append")
    assert verdict.result is result


def sequential_transactions(*transactions: str) -> History:
    """Build a history from strings such as `ok [:append :x 1] [:r :y []]` (outcome, then steps)."""
    entries = [
        f"{{:process {process}, :type :{kind}, :f :txn, :value [{steps}]}}"
        for process, (outcome, _, steps) in enumerate(
            transaction.partition(" ") for transaction in transactions
        )
        for kind in ("invoke", outcome)
    ]
    return History.parse("\n".join(entries))


@pytest.mark.parametrize(
    "transactions",
    [
        ("ok [:append :x 1] [:r :x []]",),
        ("ok [:r :x [1]] [:append :x 1]",),
        ("ok [:append :x 1] [:append :x 2]", "ok [:r :x [2 1]]"),
        ("fail [:append :x 1] [:append :y 1]", "ok [:r :x [1]]"),
        ("ok [:append :x 1] [:append :y 1]", "ok [:r :x [1 1]]"),
        ("ok [:append :x 1]", "ok [:append :x 2]", "ok [:r :x [1 2]] [:r :x [2 1]]"),
        ("info [:append :x 1] [:append :y 1]", "ok [:r :x [1]] [:r :y []]"),
        ("ok [:append :x 1] [:r :x []]", "ok [:append :z 1]", "ok [:append :z 1]"),
    ],
)
def test_reads_inconsistent_with_any_serial_order_are_invalid(
    transactions: tuple[str, ...],
) -> None:
    verdict = check(sequential_transactions(*transactions), "append", promised="serializability")
    assert verdict.result is Result.INVALID


@pytest.mark.parametrize(
    ("workload", "steps"),
    [
        ("register", "[:w :x 1] [:r :x 1]"),
        ("register", '[:w :x "a"] [:r :y nil]'),
        ("append", "[:append :x 1] [:append :x 1] [:r :x [1 1]]"),
    ],
)
def test_check_is_inconclusive_without_lists_of_unique_elements(workload: str, steps: str) -> None:
    verdict = check(sequential_transactions(f"ok {steps}"), workload, promised="serializability")
    assert verdict.why.startswith("The serializability check is inconclusive")


Transaction = list[list[Any]]
"""A list of steps, each [`append`, key, element] or [`r`, key, elements read]."""


def random_interleaving(rng: random.Random) -> list[Transaction]:
    """Return a few transactions on two lists, executed with their steps randomly interleaved."""
    transactions = [
        [[rng.choice(["append", "r"]), rng.randrange(2), 10 * number + step] for step in range(3)]
        for number in range(rng.randint(2, 4))
    ]
    turns = [steps for steps in map(iter, transactions) for _ in range(3)]
    rng.shuffle(turns)
    lists: dict[int, list[int]] = {0: [], 1: []}
    for step in map(next, turns):
        f, key, element = step
        if f == "append":
            lists[key].append(element)
        else:
            step[2] = [*lists[key]]
    return transactions


def is_valid_serial_order(transactions: Iterable[Transaction]) -> bool:
    """Return True if every read is correct when the transactions run in the given order."""
    lists: dict[int, list[int]] = {0: [], 1: []}
    for f, key, value in chain.from_iterable(transactions):
        if f == "append":
            lists[key].append(value)
        elif value != lists[key]:
            return False
    return True


def concurrent_history(transactions: list[Transaction]) -> History:
    """Return a history in which all transactions begin before the first one completes."""
    entries = [
        {
            Keyword("type"): Keyword(kind),
            Keyword("process"): process,
            Keyword("value"): [[Keyword(f), key, value] for f, key, value in steps],
        }
        for kind in ("invoke", "ok")
        for process, steps in enumerate(transactions)
    ]
    return History.parse(write_edn(entries))


@pytest.mark.slow
def test_verdict_agrees_with_brute_force() -> None:
    rng, results = random.Random(16), []
    for _ in range(300):
        transactions = random_interleaving(rng)
        results.append(any(map(is_valid_serial_order, permutations(transactions))))
        verdict = check(concurrent_history(transactions), "append")
        assert (not verdict.violations) == results[-1], transactions
    assert 50 < sum(results) < 250
