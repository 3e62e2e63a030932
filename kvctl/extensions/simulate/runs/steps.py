"""The steps of a function, and the injection of the faults that are scheduled for them."""

import random
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from functools import partial

from kvctl.extensions.simulate.faults.cluster import FAULT_DELAY_HOPS, POLL_INTERVAL_S
from kvctl.extensions.simulate.faults.kinds import SERVER_FAULTS, Action, Fault, Kind, Step, Until
from kvctl.extensions.simulate.faults.step_log import Site
from kvctl.extensions.simulate.runs.run import Actor, Run
from kvctl.extensions.simulate.timeline.events import FAULT, Event
from kvctl.extensions.simulate.timeline.locations import locate_caller

__tracebackhide__ = True


@contextmanager
def take_step(
    actor: Actor,
    action: Action,
    key: Hashable = None,
    *,
    command: str = "",
    wait_s: float = 0,
) -> Iterator[Fault | None]:
    """Run the enclosed request or sleep as a step, and inject any fault that is scheduled for it.

    Yield that fault, because the caller must itself lose a request or a reply, or restart the
    server after a request. `key` identifies a request, and is the same for its retries. `command`
    names its operations, separated by spaces.
    """
    actor.task.raise_if_crashed()
    run = actor.run
    actor.steps += 1
    innermost = locate_caller()
    actor.site_location = innermost or actor.site_location
    actor.location = locate_caller(skips_wrappers=True) or innermost or actor.location
    if key is not None:
        run.count_request(actor)
    actor.count_wait(wait_s)
    run.start_gate.on_step()
    fault = None
    if actor.process.number:
        site = Site(actor.number, actor.location, command, key)
        fault = _scheduled_fault(actor, action, site)
    if fault:
        _inject(actor, action, fault)
    try:
        yield fault
    finally:
        if fault and fault.kind is Kind.APP_CRASH:
            _crash(actor)


def _scheduled_fault(actor: Actor, action: Action, site: Site) -> Fault | None:
    """Log a function's step, and return its fault. No fault strikes during an outage."""
    run, function = actor.run, actor.process.number
    position = actor.number, actor.steps
    request = run.step_log.add(position, action, site)
    if actor.process.outage.is_active:
        run.step_log.mark_failed(actor.number)
        return None
    step = Step(
        position,
        action,
        run.clock.time_s,
        site=(actor.site_location, site.key),
        expiries=partial(run.expiries.targets, function),
        holds_lease=actor.holds_lease,
        has_read_wall_clock=run.has_read_wall_clock,
        steps_early=actor.steps_early if actor.steps == 1 else 0,
        request=request,
        unreplicated=run.restarts.unreplicated + len(site.command.split()),
    )
    return run.schedule.fault_at(step)


def _inject(actor: Actor, action: Action, fault: Fault) -> None:
    run, name = actor.run, actor.task.name
    run.injected.add(fault.kind)
    run.deadline_s += fault.seconds
    if fault.kind is Kind.APP_PAUSE:
        _pause(actor, fault)
    elif fault.kind is Kind.APP_CRASH:
        if not fault.seconds:
            _crash(actor)
        run.clock.after(fault.seconds, partial(_crash, actor))
    elif fault.kind is Kind.OUTAGE:
        if fault.delay_s:
            run.clock.after(fault.delay_s, partial(_start_outage, actor, fault))
        else:
            _start_outage(actor, fault)
    elif fault.kind in SERVER_FAULTS:
        if action is Action.SLEEP:
            run.restarts.strike(fault)
    elif fault.nodes and (cluster := run.cluster):
        # Strike within the request's first round trips, without disturbing the actor's draws.
        share = random.Random(f"{run.schedule.seed} {fault}").random() ** 2
        delay_s = share * FAULT_DELAY_HOPS * cluster.latency_s[1]
        run.clock.after(delay_s, lambda: cluster.inject(fault))
    else:
        is_request = fault.kind is Kind.LOST_REQUEST
        lost = f"the next request of {name}" if is_request else f"the next reply to {name}"
        _record_fault(actor, f"{lost} is lost")
        run.step_log.mark_failed(actor.number)


def _record_fault(actor: Actor, text: str) -> Event:
    event = actor.run.record(FAULT, text, actor.location)
    event.target = actor.task.name
    return event


def _pause(actor: Actor, fault: Fault) -> None:
    run, process = actor.run, actor.process
    started_s = run.clock.time_s
    event = _record_fault(actor, _describe_pause(process.name, fault.seconds))
    with actor.task.deferring_signals(), process.others_paused():
        run.pauses += 1
        try:
            if fault.until is Until.TAKEOVER:
                run.expiries.await_takeover(process.number, fault.seconds)
            elif fault.steps:
                run.start_gate.await_steps(fault.steps, fault.seconds - run.latency_s[1])
                run.scheduler.sleep(run.latency_s[1])  # Let the last of those requests arrive.
            else:
                run.scheduler.sleep(fault.seconds)
            if fault.until or fault.steps:
                event.text = _describe_pause(process.name, round(run.clock.time_s - started_s, 2))
        finally:
            run.pauses -= 1


def _describe_pause(name: str, seconds: float) -> str:
    return f"{name} pauses for {seconds:g}s"


def _start_outage(actor: Actor, fault: Fault) -> None:
    process = actor.process

    def report(text: str) -> None:
        if not process.has_exited:
            _record_fault(actor, text)

    report(f"outage: {process.name} loses its connections")
    for thread in actor.run.actors:
        if thread.process is process:
            actor.run.step_log.mark_failed(thread.number)
    process.outage.start(fault, partial(report, f"the outage of {process.name} ends"))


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
    run.restarts.begin(may_fail_over=run.schedule.may_fail_over)
    fault = run.schedule.fault_at(Step((len(run.actors), 0), Action.START, run.clock.time_s))
    if fault is None:
        return
    run.injected.add(fault.kind)
    if fault.kind in SERVER_FAULTS:
        run.restarts.strike(fault)
    elif run.cluster:
        run.deadline_s += fault.seconds
        run.cluster.inject(fault)
        while not run.cluster.has_detected_faults():
            run.scheduler.sleep(POLL_INTERVAL_S)
