"""Tests for linearizable keys, counters and sets in the lab."""

import pytest

from kvctl.demos.command_executor import run_on_engine
from kvctl.extensions.lab.assertions.parser import parse_assertion
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.examples import example_text
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.steps.state_document import run_document
from kvctl_node.errors import StoreError

LOCK = "cluster linearizable=lock;"
TWO_SUBTOTALS = "incr c --by 5 --via n1;incr c --by -7 --via n2;settle"
LOSE_N1 = ";deliver all;deliver all;drop all;crash n1;wipe n1;restart n1;settle 10s"
UNSAFE_PURGE = (
    "set add s a;settle;crash n3;set rm s a --via n1;settle;forget n1 s;forget n2 s;restart n3;"
    "repair n1 n3;settle 10s;repair n2 n3;settle 10s"
)


def play(script: str) -> Run:
    return parse_script(script.replace(";", "\n")).run_to_end()


def test_every_paxos_message_is_labeled_with_its_ballot() -> None:
    run = parse_script(example_text("paxos")).run_to_end()
    labels = {(entry.message, entry.text) for entry in run.cluster.journal if entry.label}
    assert labels >= {
        ("prepare", "lock: ballot 1"),
        ("promise", "lock: ballot 2; has no value"),
        ("promise", "lock: ballot 2; has ann (ballot 1)"),
        ("accept", "lock: ballot 2; ben"),
        ("accepted", "lock: ballot 2"),
        ("outbid", "lock: ballot 1; needs a ballot above 2"),
        ("read", "lock"),
    }
    assert "n1 has 2 of 2 required promises" in run.history[2].events


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    ("script", "claim", "holds", "why"),
    [
        (TWO_SUBTOTALS, "total(c) = -2 and siblings(c) = 1", True, "c = -2 (n1 +5, n2 -7)"),
        (TWO_SUBTOTALS, "total(c) = 5", False, "got -2"),
        (TWO_SUBTOTALS + ";get c;settle", "lost(c) = 0 and old(c) = 0", True, "no stale"),
        (TWO_SUBTOTALS, "repeated(c)", False, "returned 5 and -7"),
        (TWO_SUBTOTALS, "elements(c)", False, "which is not a set"),
        (TWO_SUBTOTALS, "backwards(c) = 0", False, "cannot be evaluated: c was updated"),
        (TWO_SUBTOTALS + ";del c;settle", "lost(c) = 0", False, "cannot be evaluated"),
        ("incr c", "total(c) = 0", False, "until the cluster converges"),
        ("incr c --by 9007199254740993;settle", "total(c) = 1", False, "got 9007199254740993"),
        ("incr c --via n1 -w 1" + LOSE_N1, "lost(c)", True, "the replicas hold 0 after"),
        ("set add s a --via n1 -w 1" + LOSE_N1, "lost(s)", True, "a set without a"),
        (
            "incr c --via n1 -w 1;deliver all;deliver all;get c -r 1 --via n2",
            "old(c)",
            True,
            "the client read 0 after increments that total 1",
        ),
        (UNSAFE_PURGE, "back(s)", True, "a set with a after its remove"),
        (
            "set add s a b;settle;set rm s a;settle;get s;settle",
            "has(s, b) and has(s, a) = 0 and back(s) = 0 and lost(s) = 0 and old(s) = 0",
            True,
            "s = {b}",
        ),
        ("set add s a;settle;set rm s a;settle", "survivors(s)", False, "no element"),
        (
            "incr k --via n1;put k x --blind --via n2 --as ann;deliver n1>n3;deliver n3>n1;settle",
            "siblings(k) = 2",
            True,
            "1 (counter) | x",
        ),
        (
            LOCK + "put lock a;settle;del lock;settle;get lock;settle",
            "old(lock) = 0 and lost(lock) = 0 and back(lock) = 0 and revision(lock) = 0",
            True,
            "lock does not exist",
        ),
        (
            LOCK + "put lock a;settle;put lock b --if-revision 0;settle;"
            "put lock c --if-revision 1 --if-value a;settle",
            "failed-conditions(lock) = 1 and acked(lock) = 2 and has(lock, c) and lost(lock) = 0",
            True,
            "1 write of lock failed a condition",
        ),
        (LOCK + "crash n2;crash n3;incr lock;time 6s", "unavailable(lock) = 1", True, "no quorum"),
        ("put k 1;settle", "revision(k)", False, "not a linearizable key"),
    ],
)
def test_assertion(script: str, claim: str, holds: bool, why: str) -> None:
    result = parse_assertion(claim).evaluate(play(script).cluster)
    assert result.holds == holds and why in result.reason, result.reason


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("put k v --if-absent", "needs a linearizable key"),
        (LOCK + "put lock v --if-absent --if-value a", "contradict"),
        (LOCK + "put lock v --if-absent --blind", "cannot be blind"),
        (LOCK + "put lock v --if-revision -1", "--if-revision must be an integer from 0"),
        (f"incr c --by {2**63}", "--by must be an integer"),
        ("set add s", "missing argument"),
        ("expect has(cart)", "needs a key and a value"),
    ],
)
def test_invalid_step_is_rejected(script: str, message: str) -> None:
    with pytest.raises(StoreError, match=message):
        play(script)


def test_the_linearizable_setting_is_repeatable_and_may_be_empty() -> None:
    assert parse_settings(["linearizable=b", "linearizable=a"]).config.linearizable == ("a", "b")
    line = parse_settings(["linearizable="]).line
    assert parse_script(line).settings.config.linearizable == ("",)


def test_a_key_named_read_still_selects_its_messages() -> None:
    assert "n2 stored read = v" in play("put read v --via n1;deliver read").history[-1].events


def test_the_document_combines_subtotals_and_elements() -> None:
    run = play(f"{LOCK}{TWO_SUBTOTALS};set add s b a;put lock ann;settle")
    copies = run_document(run).nodes[0].copies
    assert (copies["c"].values, copies["c"].types) == (["-2"], ["counter"])
    assert (copies["s"].values, copies["s"].elements) == (["{a, b}"], ["a", "b"])
    assert (copies["lock"].revision, copies["c"].revision) == (1, None)


def test_commands_pass_empty_zero_and_negative_arguments() -> None:
    engine = LabEngine(Run(parse_settings(["linearizable=lock"])))

    def run(*arguments: str) -> tuple[int, bytes]:
        return run_on_engine(engine, arguments, b"")[:2]

    assert run("put", "lock", "a") == (0, b"")
    assert run("put", "lock", "b", "--if-revision", "0")[0] == 1
    assert run("del", "lock", "--if-value", "")[0] == 1
    assert run("incr", "c", "--by", "0") == (0, b"0\n")
    assert run("incr", "c", "--by", "-3") == (0, b"-3\n")
    assert run("set", "add", "s", "--", "a", "-b")[0] == 0
    assert run("get", "s") == (0, b"-b\na\n")
