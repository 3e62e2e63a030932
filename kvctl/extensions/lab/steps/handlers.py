"""Step handlers, which validate a step's arguments and call the cluster.

A handler raises `StoreError` if its step is not possible in the current state.
"""

from collections.abc import Sequence

import msgspec

from kvctl.bench.workload import WorkloadOptions
from kvctl.engine.change_request import (
    MembershipChange,
    bootstrap_request,
    decommission_request,
    replacement_request,
    reweight_request,
)
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.node_selectors import node_groups
from kvctl.engine.operator_events import OperatorAction
from kvctl.errors import RefutedError
from kvctl.extensions.lab.assertions.parser import parse_assertion
from kvctl.extensions.lab.steps.args import ParsedArgs, StepError
from kvctl.extensions.lab.steps.in_flight import InFlightMessage, quote_arg
from kvctl.extensions.lab.steps.message_labels import GROUPS
from kvctl.extensions.lab.steps.settings import parse_assignments
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl.extensions.simulated_cluster.hosts import CrashMoment
from kvctl.text.durations import format_duration, parse_duration
from kvctl.text.plural import pluralize
from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.config import QuorumConfig
from kvctl_node.config.parsing import is_integer
from kvctl_node.protocol.admin_messages import HINTS_HOLD, MERKLE, REPAIR

FILL_MAX = 10_000
FILL_DEFAULTS = ("k$n", "v")
"""The default key and value templates of `fill`."""


def select_messages(cluster: SteppedCluster, selector: Sequence[str]) -> list[InFlightMessage]:
    """Return the in-flight messages that `selector` picks.

    A selector that starts with `all` picks every match. Any other selector picks only the first.
    """
    wants_all = selector[:1] == ["all"]
    matches = cluster.in_flight.select(selector[1:] if wants_all else selector)
    if not matches:
        if not cluster.in_flight.flights:
            raise StepError("no messages are in flight")
        raise StepError(f"no in-flight message matches {' '.join(selector)!r}")
    return matches if wants_all else matches[:1]


def delay(cluster: SteppedCluster, args: ParsedArgs) -> None:
    *selector, duration = args.positional
    seconds = _seconds(duration)
    cluster.delay(select_messages(cluster, selector), seconds)


def settle(cluster: SteppedCluster, args: ParsedArgs) -> None:
    cluster.settle(_seconds(args.positional[0]) if args.positional else 0.0)


def pass_time(cluster: SteppedCluster, args: ParsedArgs) -> None:
    if args.positional:
        cluster.advance_time(_seconds(args.positional[0]))
    else:
        cluster.advance_to_next_event()


def _seconds(text: str) -> float:
    return parse_duration(text, option="TIME")


def crash(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name = cluster.require_running(args.positional[0])
    if "before-answer" in args.options:
        cluster.crash_during_write(name, CrashMoment.BEFORE_SEND)
    elif "before-store" in args.options:
        cluster.crash_during_write(name, CrashMoment.BEFORE_COMMIT)
    else:
        cluster.crash(name)


def restart(cluster: SteppedCluster, args: ParsedArgs) -> None:
    cluster.restart(cluster.require_node(args.positional[0]))


def pause(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name = cluster.require_running(args.positional[0])
    if not cluster.hosts[name].paused:
        cluster.log_action(OperatorAction.PAUSE, name)
    cluster.pause(name)
    cluster.note(name, "is paused; its incoming messages will be queued")


def resume(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name = cluster.require_running(args.positional[0])
    if cluster.hosts[name].paused:
        cluster.log_action(OperatorAction.RESUME, name)
    cluster.hosts[name].paused = False  # The note records this, and precedes the queued work.
    cluster.note(name, "resumed")
    cluster.resume(name)


def wipe(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name = cluster.require_stopped(args.positional[0])
    cluster.log_action(OperatorAction.WIPE, name)
    cluster.wipe(name)
    cluster.note(name, "lost all data on its disk")


def restore(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name = cluster.require_stopped(args.positional[0])
    if name not in cluster.backups:
        raise StepError(f"{name} has no backup", hint=f"create a backup first with `backup {name}`")
    cluster.restore(name, cluster.backups[name])
    cluster.note(name, "was restored from its backup")


def damage(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, key = cluster.require_node(args.positional[0]), args.positional[1]
    if not cluster.stored_content(name, key.encode()):
        raise StepError(f"{name} does not store key {key!r}")
    cluster.corrupt_record(name, key.encode())
    cluster.note(name, f"has a corrupt record for {key}")


def disk(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, state = cluster.require_node(args.positional[0]), args.positional[1]
    if state not in ("full", "free"):
        raise StepError(f"unknown disk state {state!r}", hint="use `full` or `free`")
    is_full = cluster.hosts[name].storage.full = state == "full"
    cluster.note(name, "ran out of disk space" if is_full else "has free disk space again")


def clock(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, *offset = args.positional
    seconds = _seconds(offset[0]) if offset else 0.0
    direction, sign = ("behind", -1) if "behind" in args.options else ("ahead", 1)
    cluster.hosts[cluster.require_node(name)].wall_ahead_ms = sign * round(seconds * 1000)
    description = (
        f"is {format_duration(seconds)} {direction}" if offset else "was reset to the correct time"
    )
    cluster.note("", f"the clock of {name} {description}")


def slow(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, *turn = args.positional
    seconds = cluster.hosts[cluster.require_node(name)].turn_s = _seconds(turn[0]) if turn else 0.0
    description = f"processes incoming messages only once every {format_duration(seconds)}"
    cluster.note(name, description if turn else "is back to normal speed")


def cut(cluster: SteppedCluster, args: ParsedArgs) -> None:
    kind = "link" if any(">" in word for word in args.positional) else "partition"
    selector = LinkSelector.parse(kind, args.positional)
    links = selector.resolve(list(cluster.hosts), node_groups(cluster.config))
    cluster.cut_links(links, args.options.get("kind", ""))


def heal(cluster: SteppedCluster, args: ParsedArgs) -> None:
    fault_ids = [fault.id for fault in cluster.faults]
    if args.positional and args.positional[0] not in fault_ids:
        hint = f"use one of these IDs: {', '.join(fault_ids)}" if fault_ids else "no links are cut"
        raise StepError(f"unknown fault ID {args.positional[0]!r}", hint)
    cluster.heal_links(*args.positional)


def parse_groups(args: ParsedArgs) -> list[str]:
    unknown = [word for word in args.positional if word not in GROUPS]
    if unknown:
        raise StepError(
            f"unknown message group {unknown[0]!r}",
            hint=f"use one of these groups: {', '.join(GROUPS)}",
        )
    return args.positional


def set_quorum(cluster: SteppedCluster, args: ParsedArgs) -> None:
    current = cluster.node(cluster.require_any_running()).parts.quorum.config
    changes = parse_assignments(args.positional)
    unknown = changes.keys() - {"r", "w", "mode"}
    hint = "set `r`, `w` or `mode`, as in `set r=1 w=3 mode=strict`"
    if unknown:
        raise StepError(f"cannot change setting {min(unknown)!r} during a run", hint)
    try:
        document = {**msgspec.structs.asdict(current), **changes}
        quorum = msgspec.convert(document, QuorumConfig, strict=False)
    except msgspec.ValidationError as error:
        raise StepError(f"invalid quorum settings: {error}", hint) from error
    quorum.validate()
    cluster.set_quorum(quorum.r, quorum.w, quorum.mode)


def where(cluster: SteppedCluster, args: ParsedArgs) -> None:
    [key] = args.positional
    cluster.require_any_running()
    preference = cluster.ring.preference_list(cluster.ring.partition_of(key.encode()))
    primaries, fallbacks = preference.without_fallbacks(cluster.transitional)
    cluster.note("", f"primary replicas for {key}: {', '.join(primaries)}")
    if fallbacks:
        cluster.note("", f"fallback nodes, in order of preference: {', '.join(fallbacks)}")


def repair(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, peer = args.positional
    cluster.command(cluster.require_running(name), REPAIR, peers=[cluster.require_running(peer)])


def merkle(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, peer = args.positional
    cluster.command(cluster.require_running(name), MERKLE, peer=cluster.require_running(peer))


def hints(cluster: SteppedCluster, args: ParsedArgs) -> None:
    if args.positional not in (["hold"], ["release"]):
        raise StepError(
            f"unknown action {args.positional[0]!r}", hint="use `hints hold` or `hints release`"
        )
    is_held = args.positional == ["hold"]
    for name in cluster.running():
        cluster.command(name, HINTS_HOLD, held=is_held)
    cluster.note("", f"hinted handoff {'paused' if is_held else 'resumed'} on all running nodes")


def expect(cluster: SteppedCluster, args: ParsedArgs) -> None:
    assertion = parse_assertion(" ".join(args.positional))
    result = assertion.evaluate(cluster)
    if not result.holds:
        raise RefutedError(result.reason)
    cluster.note("", f"assertion passed: {result.reason}")


def forget(cluster: SteppedCluster, args: ParsedArgs) -> None:
    name, key = cluster.require_running(args.positional[0]), args.positional[1].encode()
    record = cluster.hosts[name].storage.committed(cluster.ring.partition_of(key), key)
    if record is None or not is_deleted(record.content):
        raise StepError(
            f"{name} has no tombstone for key {args.positional[1]!r}",
            hint=f"delete the key first with `del {quote_arg(args.positional[1])}`",
        )
    cluster.purge_tombstone(name, key)


def fill(cluster: SteppedCluster, args: ParsedArgs) -> None:
    count, *templates = args.positional
    key, value = [*templates, *FILL_DEFAULTS[len(templates) :]]
    if not is_integer(count) or not 0 < int(count) <= FILL_MAX:
        raise StepError(f"COUNT must be an integer from 1 to {FILL_MAX}, not {count!r}")
    cluster.fill(int(count), key, value)


def bench(cluster: SteppedCluster, args: ParsedArgs) -> None:
    cluster.require_any_running()
    defaults = WorkloadOptions()
    cluster.bench(
        WorkloadOptions(
            workload=args.options.get("workload", "mixed"),
            in_flight=args.number("in-flight") or 8,
            keys=args.number("keys") or 100,
            seconds=_seconds(args.options.get("time", "1s")),
            warm_up_s=0.0,
            value_bytes=defaults.value_bytes,
            run=cluster.steps,
        )
    )


def scan(cluster: SteppedCluster, args: ParsedArgs) -> None:
    cluster.require_any_running()
    cluster.list_keys("".join(args.positional))


def add(cluster: SteppedCluster, args: ParsedArgs) -> None:
    names, dc = args.positional, args.options.get("dc", "")
    _apply_or_plan(cluster, args, bootstrap_request(cluster.config, names, dc=dc))


def remove(cluster: SteppedCluster, args: ParsedArgs) -> None:
    force = "lost" in args.options
    _apply_or_plan(
        cluster, args, decommission_request(cluster.config, args.positional, gives_up=force)
    )


def replace_node(cluster: SteppedCluster, args: ParsedArgs) -> None:
    force = "lost" in args.options
    _apply_or_plan(
        cluster, args, replacement_request(cluster.config, args.positional[0], gives_up=force)
    )


def capacity(cluster: SteppedCluster, args: ParsedArgs) -> None:
    try:
        capacities = {
            name: float(text) for name, text in parse_assignments(args.positional).items()
        }
    except ValueError as error:
        raise StepError(
            "capacity must be a number", hint="use NODE=NUMBER, such as `n1=2`"
        ) from error
    _apply_or_plan(cluster, args, reweight_request(cluster.config, capacities))


def _apply_or_plan(cluster: SteppedCluster, args: ParsedArgs, change: MembershipChange) -> None:
    cluster.require_any_running()
    if "plan" not in args.options:
        cluster.change_membership(change)
        return
    cluster.plan(change)
    assert cluster.last_plan is not None
    cluster.note("", f"the change would move {pluralize(cluster.last_plan.moves, 'range replica')}")
