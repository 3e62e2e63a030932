"""The checkers for counters and sets, which compare the clients' updates with the final value.

The increments of a key are distinct powers of four, so each base-4 digit of a total is the number
of times that one increment was applied.
"""

from collections.abc import Collection, Sequence

from kvctl.extensions.check.history.operation import Outcome
from kvctl_node.protocol.client_messages import UpdateOperation
from tests.simulation.world.calls import Call
from tests.simulation.world.violation import Violation

DIGITS = 31
"""The number of increments that fit in one counter."""
APPLIED = {Outcome.OK: {1}, Outcome.INFO: {0, 1}, Outcome.FAIL: {0}}
"""How many times an update with each outcome may have been applied."""


def _times_applied(increment: Call, total: int) -> int:
    return total // increment.request.by % 4


def check_counter(key: bytes, increments: Sequence[Call], total: int) -> None:
    """Check that the final total includes each increment as often as its outcome allows."""
    for call in increments:
        if (times := _times_applied(call, total)) not in APPLIED[call.outcome]:
            raise Violation(31, key, f"{call} counts {times} times")


def check_sequence(key: bytes, increments: Sequence[Call]) -> None:
    """Check that the totals of linearizable increments form one chain, in real-time order."""
    done = [(int(call.reply.result), call) for call in increments if call.error is None]
    for total, call in done:
        for other_total, other in done:
            is_earlier = other_total <= total or other.precedes(call)
            if is_earlier and other_total & ~total:
                raise Violation(29, key, f"{call} misses increments that {other} returned")


def check_set(
    key: bytes, updates: Sequence[Call], elements: Collection[bytes], *, quorums_overlap: bool
) -> None:
    """Check that an element is present unless a remove saw it, and absent if one did."""
    applied = [call for call in updates if call.outcome is not Outcome.FAIL]
    for element in sorted({*elements, *(call.request.elements[0] for call in applied)}):
        calls = [call for call in applied if element in call.request.elements]
        adds = [call for call in calls if call.request.operation == UpdateOperation.ADD]
        removes = [call for call in calls if call.request.operation == UpdateOperation.REMOVE]
        if element not in elements:
            for add in adds:
                if add.error is None and all(remove.precedes(add) for remove in removes):
                    raise Violation(32, key, f"{element} is missing after {add}")
        elif not adds or any(
            (len(adds) == 1 and remove.reply.result == b"1")
            or (quorums_overlap and all(add.precedes(remove) for add in adds))
            for remove in removes
            if remove.error is None
        ):
            raise Violation(32, key, f"{element} is present after {calls}")
