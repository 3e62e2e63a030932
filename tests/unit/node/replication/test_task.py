"""Tests that a task resumes when all peers have responded or the timeout expires."""

from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import HandoffAck, HomeCopies, HomeHeld
from kvctl_node.replication.coroutine_task import Task, TaskRunner

HELD = HomeHeld(7, ())


def run_steps(*steps: tuple[float, str, HomeHeld | HandoffAck] | float) -> tuple[list[str], float]:
    """Run a task that queries n2 and n3, and return the responders and the time it resumed.

    Each step is either a (time, sender, message) response or the time of a tick.
    """
    outbox, done = Outbox(), list[tuple[list[str], float]]()
    runner = TaskRunner(outbox, timeout_ms=2000)

    def task() -> Task[None]:
        yield 1.0
        responses = yield from runner.request(
            dict.fromkeys(("n2", "n3"), HomeCopies(7, (), 0)), HomeHeld
        )
        done.append((sorted(responses), runner.now.monotonic_s))

    runner.start(task())
    for at_s in (0.0, 0.9, 1.0):
        assert not outbox.to_peers
        runner.on_tick(Instant(at_s, 0))
    assert set(outbox.to_peers) == {"n2", "n3"}
    for step in steps:
        if isinstance(step, float):
            runner.wake()  # Waking the runner must not end a pending request.
            runner.on_tick(Instant(step, 0))
        else:
            runner.on_response(step[1], step[2], Instant(step[0], 0))
    assert runner.next_s == float("inf")
    return done[0]


def test_task_resumes_on_last_response() -> None:
    assert run_steps((1.1, "n2", HELD), 1.2, (1.3, "n3", HELD)) == (["n2", "n3"], 1.3)


def test_task_resumes_with_partial_responses_after_timeout() -> None:
    assert run_steps((1.1, "n3", HELD), (1.2, "n3", HELD), 2.9, 3.0) == (["n3"], 3.0)


def test_response_with_wrong_id_type_or_sender_is_ignored() -> None:
    unrelated = HomeHeld(8, ()), HandoffAck(7)
    assert run_steps(*[(1.1, "n2", message) for message in unrelated], (1.2, "n4", HELD), 3.0) == (
        [],
        3.0,
    )
