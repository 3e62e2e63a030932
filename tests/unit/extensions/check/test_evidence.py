"""Tests of what each checker counts, and of the operations that it cites for a violation."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.check import Guarantee, History, HistoryLine, Result, check
from kvctl.extensions.check.verdict import Finding
from kvctl.schemas.history import LineType
from tests.unit.extensions.check.history_builder import make_history, sequential
from tests.unit.extensions.check.test_transactions import sequential_transactions

# The workload, the guarantee, the story, the number of reads that count toward the guarantee, and
# the steps that each violation cites, counted from 0.
CASES = [
    ("register", "durability", "0 write a | 1 read - final | 2 read - final", 2, [[0, 1]]),
    ("register", "durability", "0 info write a | 1 read - final", 0, []),
    ("register", "refusals", "0 fail write a | 1 read - | 1 read a", 2, [[0, 2]]),
    ("register", "refusals", "0 write a | 1 read -,x", 1, [[1]]),
    ("register", "refusals", "1 read a | 0 write a", 1, [[0, 1]]),
    ("register", "deletes", "0 write a | 0 delete - saw=a | 1 read a final", 1, [[0, 1, 2]]),
    ("register", "deletes", "0 delete - saw=a | 1 read a final | 2 read - final", 2, [[0, 1]]),
    ("register", "recency", "0 write a | 1 read a | 0 write b | 1 read a", 2, [[2, 3]]),
    ("register", "recency", "0 write a | 0 delete - | 1 read a", 1, [[1, 2]]),
    ("register", "read-your-writes", "0 write a | 1 read - | 0 read -", 2, [[0, 2]]),
    ("register", "monotonic-reads", "0 write a | 1 read a | 1 read a | 1 read -", 2, [[2, 3]]),
    (
        "register",
        "monotonic-reads",
        "0 info write a | 2 info write b | 1 read a | 1 read b | 1 read a | 1 read a",
        3,
        [[3, 4]],
    ),
    (
        "register",
        "writes-follow-reads",
        "0 info write a | 1 read a | 1 write b saw= | 2 read b",
        2,
        [[1, 2, 3]],
    ),
    ("register", "siblings", "0 write a | 1 read -,- | 1 read a,a", 2, [[2]]),
    ("register", "siblings", "0 write a | 0 write b saw=a | 1 read a,b", 1, [[1, 2]]),
    (
        "register",
        "convergence",
        "0 write a | 1 read a final | 2 read - final | 3 read a final",
        3,
        [[1, 2]],
    ),
    ("counter", "durability", "0 add 2 | 1 read 1 | 1 read 2 final | 2 read 1 final", 2, [[3]]),
    ("counter", "durability", "0 info add 2 | 1 read 0 final", 0, []),
    ("counter", "recency", "1 read - | 0 add 1 | 1 read - | 1 read 1 final", 3, [[2]]),
    ("counter", "refusals", "0 info add 2 | 0 fail add 1 | 1 read 2 | 1 read 3", 2, [[3]]),
    ("counter", "refusals", "1 read - | 1 read 1 | 0 add 1", 2, [[1]]),
    (
        "counter",
        "monotonic-reads",
        "0 info add 1 | 1 read - | 1 read - | 1 read 1 | 2 read 0 | 1 read 1 | 1 read -",
        4,
        [[5, 6]],
    ),
]


def history_of(story: str) -> History:
    """Return the history of a story, in which digits are integers."""
    lines = make_history(*sequential(story)).lines
    return History(
        replace(line, value=int(line.value)) if str(line.value).isdigit() else line
        for line in lines
    )


def finding_of(history: History, workload: str, guarantee: str) -> Finding:
    verdict = check(history, workload, promised=guarantee)
    [finding] = [finding for finding in verdict.findings if finding.guarantee == guarantee]
    return finding


@pytest.mark.parametrize(("workload", "guarantee", "story", "looked_at", "cited"), CASES)
def test_a_violation_cites_its_key_and_operations(
    workload: str, guarantee: str, story: str, looked_at: int, cited: list[list[int]]
) -> None:
    finding = finding_of(history_of(story), workload, guarantee)
    steps = [[op.invoked // 2 for op in violation.operations] for violation in finding.violations]
    assert (finding.looked_at, steps) == (looked_at, cited)
    for violation in finding.violations:
        assert violation.key == "k"
        assert "None" not in violation.what


@pytest.mark.parametrize("guarantee", ["durability", "deletes", "convergence"])
def test_every_key_is_checked_even_after_one_without_final_reads(guarantee: str) -> None:
    story = "0 write a | 0 delete - saw=a | 1 read a final | 2 read - final"
    keys = [("first", "0 read -"), ("second", story), ("third", story)]
    lines = [replace(line, key=key) for key, text in keys for line in history_of(text).lines]
    history = History(replace(line, index=n, time=n) for n, line in enumerate(lines))
    finding = finding_of(history, "register", guarantee)
    assert finding.looked_at == 4
    assert [violation.key for violation in finding.violations] == ["second", "third"]


@pytest.mark.parametrize(
    ("note", "looked_at", "result"),
    [
        ({"settled": True, "seconds": 1}, 2, Result.VALID),
        ({"settled": False, "seconds": 1}, 2, Result.INVALID),
        ({"settled": False, "disturbed": True}, 1, Result.UNKNOWN),
    ],
)
def test_convergence_follows_the_note_after_the_last_fault(
    note: dict[str, object], looked_at: int, result: Result
) -> None:
    line = HistoryLine(
        index=2, process="nemesis", type=LineType.INFO, f="settle", key=None, value=note, time=2000
    )
    lines = [*history_of("0 read - final").lines, replace(line, error="n2 is behind")]
    finding = finding_of(History(lines), "register", "convergence")
    assert (finding.looked_at, finding.result) == (looked_at, result)
    for reason in filter(None, (finding.gave_up, *(item.what for item in finding.violations))):
        assert "n2 is behind" in reason


def test_a_value_that_was_written_twice_leaves_the_value_checks_undecided() -> None:
    history = history_of("0 write same | 0 write same | 1 read same final")
    for guarantee in (Guarantee.DURABILITY, Guarantee.RECENCY, Guarantee.SIBLINGS):
        finding = finding_of(history, "register", guarantee)
        assert (finding.looked_at, finding.result) == (0, Result.UNKNOWN)
        assert "same" in finding.gave_up


@pytest.mark.parametrize(
    ("transactions", "key", "cited"),
    [
        (("ok [:append :x 1] [:r :x []]",), "x", ["read"]),
        (("ok [:append :x 1] [:append :x 2]", "ok [:r :x [2 1]]"), "x", ["append", "read"]),
        (("ok [:append :x 1] [:append :x 2]", "ok [:r :x [1 2]] [:r :x [2]]"), "x", ["read"] * 2),
        (
            ("ok [:append :x 1] [:append :y 1]", "ok [:r :x [1]] [:r :y []]"),
            "x",
            ["append", "append", "read", "read"],
        ),
    ],
)
def test_a_serializability_violation_cites_its_steps(
    transactions: tuple[str, ...], key: str, cited: list[str]
) -> None:
    finding = finding_of(sequential_transactions(*transactions), "append", "serializability")
    [violation] = finding.violations
    assert finding.looked_at == len(transactions)
    assert sorted(op.f for op in violation.operations) == cited
    assert violation.key == violation.operations[0].key
    assert f"read {key} " in violation.what
