"""Transactions over several keys, in Elle's form: whether they fit into one order."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.check import History, Result, check
from kvctl.experiments.check.history.edn import Keyword, write_edn
from kvctl.experiments.check.history.jepsen import lines_from_edn

APART = """
{:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:r :y nil]]}
{:process 1, :type :invoke, :f :txn, :value [[:append :x 2] [:append :y 1]]}
{:process 0, :type :ok,     :f :txn, :value [[:append :x 1] [:r :y %s]]}
{:process 1, :type :ok,     :f :txn, :value [[:append :x 2] [:append :y 1]]}
{:process 2, :type :invoke, :f :txn, :value [[:r :x nil]]}
{:process 2, :type :ok,     :f :txn, :value [[:r :x [1 2]]]}
"""


@pytest.mark.parametrize(("seen", "result"), [("nil", Result.VALID), ("[1]", Result.INVALID)])
def test_transactions_that_see_each_other_have_no_order(seen: str, result: Result) -> None:
    """Each key by itself has one: x says that the first came first, and y that the second did."""
    history = History(lines_from_edn(APART % seen))
    assert check(history, "append", promised=["linearizability"]).result is Result.VALID
    verdict = check(history, "append")
    assert verdict.result is result
    if result is Result.INVALID:
        assert verdict.why == (
            "serializability: no order fits these: (append x 2, append y 1) before "
            "(append x 1, read y [1]) before the first again."
        )


UNREAD = """
{:process 0, :type :invoke, :f :txn, :value [[:r :x nil] [:append :y 1]]}
{:process 1, :type :invoke, :f :txn, :value [[:r :y nil] [:append :x 1]]}
{:process 0, :type :ok,     :f :txn, :value [[:r :x []] [:append :y 1]]}
{:process 1, :type :%s,     :f :txn, :value [[:r :y []] [:append :x 1]]}
"""


@pytest.mark.parametrize(("end", "result"), [("ok", Result.INVALID), ("info", Result.VALID)])
def test_what_nobody_has_read_came_after_all_reads(end: str, result: Result) -> None:
    verdict = check(History(lines_from_edn(UNREAD % end)), "append")
    assert verdict.result is result


@given(st.integers(0, 2**32))
def test_transactions_of_one_copy_have_an_order(seed: int) -> None:
    rng = random.Random(seed)
    lists: dict[int, list[int]] = {key: [] for key in range(3)}
    entries = []
    for number in range(20):
        begin, done = [], []
        for step in range(rng.randint(1, 4)):
            key = rng.randrange(3)
            if rng.random() < 0.5:
                lists[key].append(10 * number + step)
                begin.append([Keyword("append"), key, 10 * number + step])
                done.append(begin[-1])
            else:
                begin.append([Keyword("r"), key, None])
                done.append([Keyword("r"), key, list(lists[key])])
        for kind, value in (("invoke", begin), ("ok", done)):
            entries.append({"type": Keyword(kind), "value": value, "process": number})
    text = write_edn([{Keyword(name): one for name, one in each.items()} for each in entries])
    assert check(History(lines_from_edn(text)), "append").result is Result.VALID
