"""Tests for the linearizability search, using brute force and known-bad histories."""

import random
from collections.abc import Iterable, Sequence
from itertools import count
from sys import getsizeof

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from kvctl.extensions.check import History, Operation, Outcome, Result, check
from kvctl.extensions.check.checkers import linearizability
from kvctl.extensions.check.checkers.linearizability import (
    BudgetSpentError,
    SearchBudget,
    is_linearizable,
)
from kvctl.extensions.check.models import MODELS
from kvctl.extensions.check.models.base import IMPOSSIBLE, Model
from tests.unit.extensions.check.history_builder import (
    WRITE_OPERATIONS,
    SingleCopyStore,
    followed_by,
    make_history,
    sequential,
    with_value,
)


def search_finds_order(history: History, workload: str = "register") -> bool:
    return is_linearizable(MODELS[workload], history.operations, SearchBudget())


def brute_force_finds_order(model: Model, state: object, remaining: tuple[Operation, ...]) -> bool:
    """Try every possible next operation. Indeterminate operations may never take effect."""
    if all(op.outcome is Outcome.INFO for op in remaining):
        return True
    for index, operation in enumerate(remaining):
        if any(other.precedes(operation) for other in remaining):
            continue
        after = model.step(state, operation)
        rest = remaining[:index] + remaining[index + 1 :]
        if after is not IMPOSSIBLE and brute_force_finds_order(model, after, rest):
            return True
    return False


def random_history(
    rng: random.Random,
    *,
    each_value_once: bool = False,
    changes: Sequence[str] = ("write", "delete"),
    read_values: Sequence[str] = "abc-",
    info_weight: int = 1,
) -> History:
    """Return six operations by three clients on a few values, with random read results."""
    lines: list[str] = []
    values = rng.sample("abcdef", 6)
    in_flight: dict[int, tuple[str, str]] = {}
    names = count(3)
    processes = [0, 1, 2]
    invoked = 0
    while invoked < 6 or in_flight:
        client = rng.randrange(3)
        process = processes[client]
        if process in in_flight:
            f, value = in_flight.pop(process)
            kind = rng.choices(["ok", "info", "fail"], [8, info_weight, 1])[0]
            value = rng.choice(read_values) if f == "read" else value
            lines.append(f"{process} {kind} {f} {value}")
            if kind == "info":
                processes[client] = next(names)
        elif invoked < 6:
            invoked += 1
            f = rng.choice(["read", "read", changes[0], changes[0 if each_value_once else -1]])
            value = values.pop() if each_value_once else rng.choice("abc")
            if f == "cas":
                value = f"[{rng.choice('abc')};{value}]"
            in_flight[process] = (f, "-" if f in ("read", "delete") else value)
            lines.append(f"{process} invoke {f} {in_flight[process][1]}")
    return make_history(*lines)


def compare_with_brute_force(workload: str, histories: Iterable[History]) -> dict[bool, int]:
    """Assert that the search agrees with brute force, and count the histories by result."""
    model = MODELS[workload]
    counts = {True: 0, False: 0}
    for history in histories:
        relevant = tuple(
            op
            for op in history.operations
            if op.outcome is Outcome.OK or (op.outcome is Outcome.INFO and op.f != "read")
        )
        expected = brute_force_finds_order(model, model.initial, relevant)
        assert search_finds_order(history, workload) == expected, history.to_json_lines().decode()
        counts[expected] += 1
    return counts


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("each_value_once", [False, True])
def test_search_agrees_with_brute_force_on_registers(
    each_value_once: bool,
) -> None:
    """Histories with unique values bypass the search; see `check_zones`."""
    rng = random.Random(16)
    histories = (random_history(rng, each_value_once=each_value_once) for _ in range(2000))
    assert min(compare_with_brute_force("register", histories).values()) > 200


@pytest.mark.slow
@pytest.mark.parametrize("info_weight", [1, 12])
def test_search_agrees_with_brute_force_on_compare_and_swap(
    info_weight: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(linearizability, "GREEDY_STATES_PER_OPERATION", 0)
    rng = random.Random(16)
    histories = (
        random_history(rng, changes=("write", "cas"), info_weight=info_weight) for _ in range(1000)
    )
    assert min(compare_with_brute_force("register", histories).values()) > 30


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "changes"),
    [("set", ["add"]), ("cart", ["add", "remove"]), ("append", ["append"])],
)
def test_search_agrees_with_brute_force_on_collections(workload: str, changes: list[str]) -> None:
    """The search represents collections differently from the reference model."""
    rng = random.Random(16)
    read_values = ["[]", "[a]", "[b]", "[a;b]", "[b;a]"]
    histories = (random_history(rng, changes=changes, read_values=read_values) for _ in range(500))
    assert min(compare_with_brute_force(workload, histories).values()) > 30


@pytest.mark.sample(every=6, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("workload", sorted(MODELS))
@settings(max_examples=20, deadline=None)
@given(seed=st.integers(0, 1 << 32))
def test_read_of_a_value_never_written_is_not_linearizable(workload: str, seed: int) -> None:
    rng = random.Random(seed)
    history = SingleCopyStore(rng, workload).run(40)
    reads = [line.index for line in history.lines if line.f == "read" and line.type == "ok"]
    assume(reads)
    wrong = 100_000 if workload == "counter" else "x" if workload == "register" else ("x",)
    assert not search_finds_order(with_value(history, rng.choice(reads), wrong), workload)


def test_stale_read_is_minimized_to_three_operations() -> None:
    correct = SingleCopyStore(random.Random(1), "register").run(200, unknown=0.02)
    stale = sequential("x write old | x write new | y read old")
    verdict = check(followed_by(correct, *stale), "register", promised=["linearizability"])
    assert verdict.result is Result.INVALID
    witness = [(op.f, op.value) for op in verdict.violations[0].operations]
    assert witness == [("write", "old"), ("write", "new"), ("read", "old")]


@pytest.mark.parametrize(
    ("story", "has_order"),
    [
        # An indeterminate write may take effect late, but cannot disappear again.
        ("0 info write a | 1 read - | 1 read a", True),
        ("0 info write a | 1 read - | 1 read a | 1 read -", False),
        # Like a read, a successful compare-and-swap proves that the write took effect.
        ("0 info write a | 1 cas [a;b] | 1 read b", True),
        # A linearizable register never has siblings.
        ("0 write a | 1 write b | 0 read a,b", False),
    ],
)
def test_indeterminate_writes_and_siblings_follow_single_copy_semantics(
    story: str, has_order: bool
) -> None:
    assert search_finds_order(make_history(*sequential(story))) is has_order


@pytest.mark.parametrize(("last_read", "has_order"), [("w7", True), ("a", False)])
def test_many_indeterminate_operations_need_few_states(last_read: str, has_order: bool) -> None:
    """A long outage leaves operations of which any subset may have taken effect."""
    outage = [f"{n + 100} info write v{n} | {n + 200} info cas [v{n};w{n}]" for n in range(30)]
    story = " | ".join([*outage, f"0 write a | 0 cas [a;b] | 0 read {last_read}"])
    operations = make_history(*sequential(story)).operations
    assert is_linearizable(MODELS["register"], operations, SearchBudget(2000)) is has_order


def test_indeterminate_operations_without_an_effect_need_few_states() -> None:
    items = [f"v{n}" for n in range(20)]
    removes = [f"{n + 100} info remove {item}" for n, item in enumerate(items)]
    story = [*removes, *(f"0 add {item}" for item in items), f"0 read [{';'.join(items)}]"]
    operations = make_history(*sequential(" | ".join(story))).operations
    assert is_linearizable(MODELS["cart"], operations, SearchBudget(100))


def test_exhausted_search_budget_gives_an_unknown_verdict() -> None:
    history = SingleCopyStore(random.Random(3), "set").run(100)
    with pytest.raises(BudgetSpentError):
        is_linearizable(MODELS["set"], history.operations, SearchBudget(10))
    verdict = check(history, "set", promised=["linearizability"], states_max=10)
    assert verdict.result is Result.UNKNOWN
    assert "state limit" in verdict.why


@pytest.mark.ci
@pytest.mark.slow
def test_ten_thousand_operations_are_checked_within_the_budget() -> None:
    history = SingleCopyStore(random.Random(5), "register", clients=20, keys=100).run(10_000)
    promised = ["linearizability", "recency"]
    verdict = check(history, "register", promised=promised, states_max=2 * 10_000)
    assert verdict.result is Result.VALID


@pytest.mark.ci
@pytest.mark.slow
def test_large_set_is_checked_with_few_small_states() -> None:
    """This test uses Jepsen's usual set workload, which adds to one key and then reads it."""
    elements = [f"v{number}" for number in range(5000)]
    added = [f"0 {kind} add {item}" for item in elements for kind in ("invoke", "ok")]
    read = ["1 invoke read -", f"1 ok read [{';'.join(elements)}]"]
    history = make_history(*added, *read * 10)
    assert check(history, "set", states_max=2 * 5000).result is Result.VALID
    model = MODELS["set"].specialize(history.operations)
    state = model.initial
    for item in history.operations:
        state = model.step(state, item)
    assert getsizeof(state) < 1000


def test_register_with_twenty_clients_needs_no_search(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A register history without deletes is checked without a search.

    With twenty clients, a search would visit more than 2**20 states.
    """
    monkeypatch.setitem(WRITE_OPERATIONS, "register", ("write",))
    history = SingleCopyStore(random.Random(5), "register", clients=20, keys=1).run(4000)
    assert is_linearizable(MODELS["register"], history.operations, SearchBudget(0))


@pytest.mark.parametrize(
    ("expected", "found", "result"),
    [("a", "b", Result.VALID), ("x", "a", Result.INVALID), ("b", "b", Result.INVALID)],
    ids=["current", "stale", "condition-held"],
)
def test_value_that_a_failed_compare_and_set_reports_is_checked(
    expected: str, found: str, result: Result
) -> None:
    cas = f"cas [{expected};c]"
    writes = sequential("0 write a | 0 write b")
    history = make_history(*writes, f"1 invoke {cas}", f"1 fail {cas} found={found}")
    assert check(history, "register", promised="linearizability").result is result


def test_counterexample_omits_unrelated_compare_and_sets() -> None:
    story = (
        "0 write x | 0 cas [x;y] | 0 cas [y;z] | 0 write a | 0 cas [a;b] | 1 cas [a;c] | "
        "1 cas [c;d] | 1 read d"
    )
    verdict = check(make_history(*sequential(story)), "register", promised="linearizability")
    [violation] = verdict.violations
    assert [op.value for op in violation.operations] == ["a", ("a", "b"), ("a", "c")]


def test_easy_keys_do_not_exhaust_the_search_budget() -> None:
    history = SingleCopyStore(random.Random(1), "register", keys=40).run(800)
    results = [
        check(history, "register", promised="linearizability", states_max=limit).result
        for limit in (100, 1)
    ]
    assert results == [Result.VALID, Result.UNKNOWN]
