"""Tests for when lab assertions hold, and for how they explain their results."""

import pytest

from kvctl.errors import ExitCode, RefutedError, exit_code_of
from kvctl.extensions.lab.assertions.parser import parse_assertion
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.session import Run
from kvctl_node.errors import StoreError

LOSE_THE_ONLY_DISK = """\
cluster r=1 w=1
put cart apples --via n1
drop all put
crash n1
wipe n1
restart n1
"""


def evaluate_after(script: str, assertion: str) -> tuple[bool, str]:
    return parse_assertion(assertion).evaluate(parse_script(script).run_to_end().cluster)


@pytest.mark.parametrize(
    ("script", "claim", "holds", "why"),
    [
        ("put cart a --via n1\nget cart", "old(cart)", False, "no stale reads of cart"),
        (
            "cluster r=1 w=1\nput cart a --via n1\nget cart --via n2",
            "old(cart)",
            True,
            "read no value after the write of a",
        ),
        ("put cart a\nsettle\nput cart a\nsettle\nget cart\nsettle", "old(cart)", False, ""),
        ("put cart a --blind\nput cart a --blind --as ann", "clients(cart) = 2", True, "and ann"),
        ("put cart a --via n1\nput cart b --blind --via n1", "siblings(cart) >= 2", True, "a | b"),
        ("put cart a", "siblings(cart) > 1", False, "expected siblings(cart) > 1, got 1"),
        (
            LOSE_THE_ONLY_DISK,
            "lost(cart)",
            False,
            "until the cluster converges: n1 is still rebuilding",
        ),
        (LOSE_THE_ONLY_DISK + "settle 10s", "lost(cart)", True, "the replicas hold no value"),
        (
            "put cart a\ncrash n1",
            "lost(cart) = 0",
            False,
            "until the cluster converges: n1 is down",
        ),
        ("put cart a\nsettle", "lost(cart) = 0", True, "no lost writes of cart"),
        (LOSE_THE_ONLY_DISK.replace("wipe n1\n", ""), "lost(cart)", False, "the replicas differ"),
        ("crash n3\ntime 9s", "down(n3) > 1 and runs(n3) = 0", True, "n1 and n2 consider n3 down"),
        ("cut n3 n1,n2\ntime 9s", "down(n3) by n3", False, "n3 does not consider n3 down"),
        ("crash n3\ntime 9s", "unnoticed(n3)", False, "n1 and n2 consider n3 down"),
        ("crash n3\ncrash n2\ntime 9s", "unnoticed(n3)", False, "n2 must be running"),
    ],
)
def test_assertion_gives_the_reason_for_its_result(
    script: str, claim: str, holds: bool, why: str
) -> None:
    result = evaluate_after(script, claim)
    assert result[0] is holds
    assert why in result[1]


def test_write_reported_as_lost_never_reappears() -> None:
    """Once the `lost` assertion holds for a write, no later read may return its value."""
    run = parse_script(LOSE_THE_ONLY_DISK + "settle 10s\nexpect lost(cart)").run_to_end()
    run.take("settle 1m")
    for node in ("n1", "n2", "n3"):
        run.take(f"get cart --via {node} -r 3")
        assert "replied to the client: no value (read from" in run.take("settle").summary


def test_deleted_value_is_resurrected_after_tombstones_are_reaped() -> None:
    setup = "put cart apples\nsettle\ncrash n3\ndel cart --via n1\nsettle\n"
    reap = "forget n1 cart\nforget n2 cart\n"
    repair = "restart n3\nrepair n1 n3\nsettle 10s\nrepair n2 n3\nsettle 10s\n"
    assert evaluate_after(setup + repair, "back(cart)")[0] is False
    resurrected = evaluate_after(setup + reap + repair, "back(cart)")
    assert resurrected == (True, "apples reappeared after the delete was acknowledged")


@pytest.mark.parametrize(
    ("claim", "message"),
    [
        ("", "invalid assertion ''"),
        ("siblings(cart) > many", "invalid assertion 'siblings(cart) > many'"),
        ("total(seat) == 2", "invalid assertion 'total(seat) == 2'"),
        ("old(a) or old(b)", "invalid assertion 'old(a) or old(b)'"),
        ("apples(cart)", "unknown measure 'apples' in assertion"),
        ("lost(cart) by n1", "lost(KEY) does not accept `by NODE`"),
    ],
)
def test_invalid_assertion_lists_the_valid_forms(claim: str, message: str) -> None:
    with pytest.raises(StoreError) as caught:
        parse_assertion(claim)
    assert caught.value.message == message
    assert "down(NODE) [by NODE]" in caught.value.hint
    assert all(f"`{word}`" in caught.value.hint for word in ("=", "<", "<=", ">", ">=", "and"))


def test_assertion_on_an_unknown_node_is_rejected() -> None:
    with pytest.raises(StoreError, match="n9"):
        parse_assertion("down(n9)").evaluate(Run().cluster)


def test_script_stops_at_a_failed_expect() -> None:
    with pytest.raises(RefutedError) as caught:
        parse_script("put cart a\nexpect siblings(cart) > 1\nget cart", "f").run_to_end()
    assert caught.value.message.startswith("line 2 of f ('expect siblings(cart) > 1'): ")
    assert exit_code_of(caught.value) == ExitCode.NO


@pytest.mark.ci
@pytest.mark.parametrize(
    ("script", "claim", "holds"),
    [
        ("put k 41\nsettle", "total(k) = 41", True),
        ("put k text\nsettle", "total(k) = 0", False),
        ("set add k a\nsettle", "total(k) = 0", False),
        ("set add k a b c\nsettle\nset rm k b\nsettle", "elements(k) = 2", True),
        ("put k a --blind --via n1\nput k b --blind --via n2\nsettle", "lost(k) = 0", True),
        (
            "cluster r=1 w=1\nput k a --blind --via n1\nput k b --blind --via n1\nsettle\n"
            "put k c --blind --via n1\nget k --via n2",
            "old(k) = 1",
            True,
        ),
        ("put k a\nsettle\ncut n1 n2", "lost(k) = 0", False),
        ("put k a --ttl 1s\nsettle 2s", "lost(k)", False),
        ("put k a --ttl 1s\nsettle 2s", "lost(k) = 0", False),
        ("time 1s", "unnoticed(n1) = 0", True),
    ],
)
def test_an_assertion_holds_only_if_its_measure_is_defined_and_matches(
    script: str, claim: str, holds: bool
) -> None:
    assert evaluate_after(script, claim)[0] is holds
