"""The search for an order: against one that tries them all, and on histories known to be wrong."""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from itertools import count
from sys import getsizeof

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from kvctl.check import History, Operation, Outcome, Result, check
from kvctl.check.checkers.linearizability import BudgetSpentError, SearchBudget, is_linearizable
from kvctl.check.models import MODELS
from kvctl.check.models.base import IMPOSSIBLE, Model
from tests.unit.check.history_builder import (
    CHANGES,
    OneCopy,
    followed_by,
    one_by_one,
    told,
    with_value,
)


def fits(history: History, workload: str = "register") -> bool:
    return is_linearizable(MODELS[workload], history.operations, SearchBudget())


def fits_in_some_order(model: Model, state: object, left: tuple[Operation, ...]) -> bool:
    """The definition: try every operation that could come next, and every unknown one never."""
    if all(one.outcome is Outcome.INFO for one in left):
        return True
    for place, operation in enumerate(left):
        if any(other.precedes(operation) for other in left):
            continue
        after = model.step(state, operation)
        rest = left[:place] + left[place + 1 :]
        if after is not IMPOSSIBLE and fits_in_some_order(model, after, rest):
            return True
    return False


def random_history(
    rng: random.Random,
    *,
    each_value_once: bool = False,
    changes: Sequence[str] = ("write", "delete"),
    answers: Sequence[str] = "abc-",
) -> History:
    """Up to six operations of three clients on a few values, right or wrong by chance."""
    lines: list[str] = []
    values = rng.sample("abcdef", 6)
    under_way: dict[int, tuple[str, str]] = {}
    names = count(3)
    processes = [0, 1, 2]
    begun = 0
    while begun < 6 or under_way:
        place = rng.randrange(3)
        process = processes[place]
        if process in under_way:
            f, value = under_way.pop(process)
            kind = rng.choices(["ok", "info", "fail"], [8, 1, 1])[0]
            value = rng.choice(answers) if f == "read" else value
            lines.append(f"{process} {kind} {f} {value}")
            if kind == "info":
                processes[place] = next(names)
        elif begun < 6:
            begun += 1
            f = rng.choice(["read", "read", changes[0], changes[0 if each_value_once else -1]])
            value = values.pop() if each_value_once else rng.choice("abc")
            if f == "cas":
                value = f"[{rng.choice('abc')};{value}]"
            under_way[process] = (f, "-" if f in ("read", "delete") else value)
            lines.append(f"{process} invoke {f} {under_way[process][1]}")
    return told(*lines)


def agreed_answers(workload: str, histories: Iterable[History]) -> dict[bool, int]:
    """How many have an order and how many have none, if the search agrees with the definition."""
    model = MODELS[workload]
    answers = {True: 0, False: 0}
    for history in histories:
        known = tuple(
            one
            for one in history.operations
            if one.outcome is Outcome.OK or (one.outcome is Outcome.INFO and one.f != "read")
        )
        expected = fits_in_some_order(model, model.initial, known)
        assert fits(history, workload) == expected, history.to_json_lines().decode()
        answers[expected] += 1
    return answers


@pytest.mark.slow
@pytest.mark.parametrize("each_value_once", [False, True])
def test_the_answer_agrees_with_trying_every_order_on_two_thousand_histories(
    each_value_once: bool,
) -> None:
    """If each value was written once there is no search: see `check_zones`."""
    rng = random.Random(16)
    histories = (random_history(rng, each_value_once=each_value_once) for _ in range(2000))
    assert min(agreed_answers("register", histories).values()) > 200


@pytest.mark.slow
def test_the_answer_agrees_where_values_are_compared_and_swapped() -> None:
    rng = random.Random(16)
    histories = (random_history(rng, changes=("write", "cas")) for _ in range(500))
    assert min(agreed_answers("register", histories).values()) > 30


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "changes"),
    [("set", ["add"]), ("cart", ["add", "remove"]), ("append", ["append"])],
)
def test_the_answer_agrees_for_values_with_many_parts(workload: str, changes: list[str]) -> None:
    """They are searched in another notation than the model's."""
    rng = random.Random(16)
    answers = ["[]", "[a]", "[b]", "[a;b]", "[b;a]"]
    histories = (random_history(rng, changes=changes, answers=answers) for _ in range(500))
    assert min(agreed_answers(workload, histories).values()) > 30


@pytest.mark.slow
@pytest.mark.parametrize("workload", sorted(MODELS))
@settings(max_examples=20, deadline=None)
@given(seed=st.integers(0, 1 << 32))
def test_one_read_of_what_was_never_there_has_no_order(workload: str, seed: int) -> None:
    rng = random.Random(seed)
    history = OneCopy(rng, workload).run(40)
    reads = [line.index for line in history.lines if line.f == "read" and line.type == "ok"]
    assume(reads)
    wrong = 100_000 if workload == "counter" else "x" if workload == "register" else ("x",)
    assert not fits(with_value(history, rng.choice(reads), wrong), workload)


def test_a_stale_read_is_refuted_by_three_operations_out_of_hundreds() -> None:
    right = OneCopy(random.Random(1), "register").run(200, unknown=0.02)
    stale = one_by_one("x write old | x write new | y read old")
    verdict = check(followed_by(right, *stale), "register", promised=["linearizability"])
    assert verdict.result is Result.INVALID
    shown = [(one.f, one.value) for one in verdict.violations[0].operations]
    assert shown == [("write", "old"), ("write", "new"), ("read", "old")]


@pytest.mark.parametrize(
    ("story", "has_order"),
    [
        # A write without an answer may appear late, but not come and go.
        ("0 info write a | 1 read - | 1 read a", True),
        ("0 info write a | 1 read - | 1 read a | 1 read -", False),
        # A swap shows that it has taken effect, as a read does.
        ("0 info write a | 1 cas [a;b] | 1 read b", True),
        # One copy has no siblings.
        ("0 write a | 1 write b | 0 read a,b", False),
    ],
)
def test_one_copy_answers_with_what_it_has(story: str, has_order: bool) -> None:
    assert fits(told(*one_by_one(story))) is has_order


def test_a_search_that_may_not_look_further_says_so_and_the_verdict_is_unknown() -> None:
    history = OneCopy(random.Random(3), "set").run(100)
    with pytest.raises(BudgetSpentError):
        is_linearizable(MODELS["set"], history.operations, SearchBudget(10))
    verdict = check(history, "set", promised=["linearizability"], states_max=10)
    assert verdict.result is Result.UNKNOWN
    assert "state limit" in verdict.why


@pytest.mark.slow
def test_ten_thousand_operations_on_a_hundred_keys_are_judged_within_the_budget() -> None:
    history = OneCopy(random.Random(5), "register", clients=20, keys=100).run(10_000)
    promised = ["linearizability", "recency"]
    verdict = check(history, "register", promised=promised, states_max=2 * 10_000)
    assert verdict.result is Result.VALID


@pytest.mark.slow
def test_a_set_of_thousands_of_elements_takes_few_and_small_states() -> None:
    """Jepsen's usual one: everything is added to one key, and read in the end."""
    elements = [f"v{number}" for number in range(5000)]
    added = [f"0 {kind} add {one}" for one in elements for kind in ("invoke", "ok")]
    read = ["1 invoke read -", f"1 ok read [{';'.join(elements)}]"]
    history = told(*added, *read * 10)
    assert check(history, "set", states_max=2 * 5000).result is Result.VALID
    model = MODELS["set"].specialize(history.operations)
    state = model.initial
    for one in history.operations:
        state = model.step(state, one)
    assert getsizeof(state) < 1000


def test_a_register_that_twenty_clients_share_takes_no_search(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If nothing is deleted. A search would go through two to the twenty states, and more."""
    monkeypatch.setitem(CHANGES, "register", ("write",))
    history = OneCopy(random.Random(5), "register", clients=20, keys=1).run(4000)
    assert is_linearizable(MODELS["register"], history.operations, SearchBudget(0))
