"""The steps of a function, and the injection of the faults that are scheduled for them."""

from __future__ import annotations

import random
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from functools import partial

from kvctl.sim.explore.cluster import FAULT_DELAY_HOPS, POLL_INTERVAL_S
from kvctl.sim.explore.faults import Action, Fault, Kind, Step
from kvctl.sim.explore.locations import locate_caller
from kvctl.sim.explore.run import Actor, Run
from kvctl.sim.explore.timeline import FAULT, Event

__tracebackhide__ = True


@contextmanager
def take_step(
    actor: Actor, action: Action, key: Hashable = None, *, wait_s: float = 0
) -> Iterator[Kind | None]:
    """Surround a request or a sleep with its fault. Yield the kind, for a request to apply."""
    actor.task.raise_if_crashed()
    run, function = actor.run, actor.process.number
    actor.steps += 1
    actor.location = locate_caller() or actor.location
    run.has_requests |= key is not None
    actor.count_wait(wait_s)
    fault = None
    if function:
        position, site = (actor.number, actor.steps), (actor.location, key)
        leases = run.expiries.waits_s(function), actor.holds_lease
        fault = run.schedule.fault_at(
            Step(position, action, run.clock.time_s, site, *leases, run.has_read_wall_clock)
        )
    if fault:
        _inject(actor, fault)
    try:
        yield fault.kind if fault else None
    finally:
        if fault and fault.kind is Kind.APP_CRASH:
            _crash(actor)


def _inject(actor: Actor, fault: Fault) -> None:
    run, name = actor.run, actor.task.name
    run.deadline_s += fault.seconds
    if fault.kind is Kind.APP_PAUSE:
        _pause(actor, fault)
    elif fault.kind is Kind.APP_CRASH:
        if not fault.seconds:
            _crash(actor)
        run.clock.after(fault.seconds, partial(_crash, actor))
    elif fault.nodes and (cluster := run.cluster):
        # Strike within the request's first round trips, without disturbing the actor's draws.
        share = random.Random(f"{run.schedule.seed} {fault}").random() ** 2
        delay_s = share * FAULT_DELAY_HOPS * cluster.latency_s[1]
        run.clock.after(delay_s, lambda: cluster.inject(fault))
    else:
        is_request = fault.kind is Kind.LOST_REQUEST
        lost = f"the next request of {name}" if is_request else f"the next reply to {name}"
        _record_fault(actor, f"{lost} is lost")


def _record_fault(actor: Actor, text: str) -> Event:
    event = actor.run.record(FAULT, text, actor.location)
    event.target = actor.task.name
    return event


def _pause(actor: Actor, fault: Fault) -> None:
    run, process, started_s = actor.run, actor.process, actor.run.clock.time_s
    event = _record_fault(actor, f"{process.name} pauses for {fault.seconds:g}s")
    with actor.task.deferring_signals(), process.others_paused():
        run.pauses += 1
        try:
            if fault.until_takeover:
                run.expiries.await_takeover(process.number, fault.seconds)
                event.text = f"{process.name} pauses for {run.clock.time_s - started_s:.1f}s"
            else:
                run.scheduler.sleep(fault.seconds)
        finally:
            run.pauses -= 1


def _crash(actor: Actor) -> None:
    """Crash this thread's function, unless it has ended."""
    main = actor.process.tasks[0]
    if not (main.crashed or main.done):
        _record_fault(actor, f"{actor.process.name} crashes")
        actor.process.kill()


def sleep(actor: Actor, seconds: float) -> None:
    """Implement `time.sleep`."""
    if not seconds >= 0:
        raise ValueError("sleep length must be non-negative")
    with take_step(actor, Action.SLEEP, wait_s=seconds):
        # `sleep(0)` in a loop must let time pass.
        actor.run.scheduler.sleep(max(seconds, 0.001))


def inject_initial_fault(run: Run) -> None:
    """Inject any fault that precedes the next function, and let the nodes detect it."""
    fault = run.schedule.fault_at(Step((len(run.actors), 0), Action.START, run.clock.time_s))
    if fault and run.cluster:
        run.deadline_s += fault.seconds
        run.cluster.inject(fault)
        while not run.cluster.has_detected_faults():
            run.scheduler.sleep(POLL_INTERVAL_S)
