"""Step handlers, which validate a step's arguments and call the cluster.

A handler raises `StoreError` if its step is not possible in the current state.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from kvctl.bench.workload import WorkloadOptions
from kvctl.cluster.faults.links import LinksMeant
from kvctl.cluster.membership.change_request import (
    WantedChange,
    joining,
    leaving,
    replacing,
    reweighing,
)
from kvctl.cluster.node_selectors import nodes_by_center
from kvctl.errors import RefutedError
from kvctl.lab.assertions.parser import read_claim
from kvctl.lab.steps.args import StepError, Words
from kvctl.lab.steps.in_flight import Flight, quoted
from kvctl.lab.steps.message_labels import GROUPS
from kvctl.lab.steps.settings import read_pairs
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl.sim.hosts import DeathStep
from kvctl.text.durations import format_duration, parse_duration
from kvctl.text.plural import counted
from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.config import QuorumConfig, QuorumMode
from kvctl_node.protocol.admin_messages import HINTS_HOLD, MERKLE, REPAIR
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, PutKind, RepairMode

CLIENT = "the client"
"""The client name for steps without `--as`."""
FILL_MAX = 10_000
FILLED = ("k$n", "v")
"""The default key and value templates of `fill`."""


def write(cluster: SteppedCluster, words: Words) -> None:
    """Handle `put` and `del`. A request without a value is a delete."""
    key, value = [*words.said, None][:2]
    assert key is not None
    client, context, kind = words.options.get("as", CLIENT), b"", PutKind.OVERWRITE
    if "blind" in words.options:
        kind = PutKind.BLIND
    if "context" in words.options or "after" in words.options:
        kind, context_client = PutKind.CONTEXT, words.options.get("after", client)
        context = cluster.seen.get((context_client, key.encode()), b"")
        if not context:
            raise StepError(
                f"{context_client} has no causal context for key {key!r}",
                hint=f"read the key first with `get {quoted(key)} --as {quoted(context_client)}`",
            )
    request = cluster.put_request(key, value, kind=kind, context=context, w=words.number("w"))
    _ask(cluster, words, client, request)


def get(cluster: SteppedCluster, words: Words) -> None:
    mode = words.options.get("repair", "async")
    if mode.upper() not in RepairMode.__members__:
        raise StepError(f"unknown read repair mode {mode!r}", hint="use `async` or `blocking`")
    [key] = words.said
    request = cluster.get_request(key, r=words.number("r"), repair=RepairMode[mode.upper()])
    _ask(cluster, words, words.options.get("as", CLIENT), request)


def retry(cluster: SteppedCluster, words: Words) -> None:
    client = words.options.get("as", CLIENT)
    if "via" in words.options:
        cluster.started(words.options["via"])  # Fail before the clock advances.
    cluster.outwait_forwarder(client)
    request = cluster.again(client)
    if request is None:
        raise StepError(
            f"{client} has no request to retry", hint="send one first, such as `put cart apples`"
        )
    _ask(cluster, words, client, request)


def _ask(
    cluster: SteppedCluster, words: Words, client: str, request: ClientPut | ClientGet
) -> None:
    """Apply the common request options and send the request to its coordinator."""
    if "timeout" in words.options:
        seconds = _seconds(words.options["timeout"])
        request = replace(request, deadline_ms=cluster.wall_ms + round(seconds * 1000))
    if "mode" in words.options:
        request = replace(request, mode=int(QuorumMode.parse(words.options["mode"])))
    via = cluster.door(request.key, words.options.get("via", ""))
    cluster.ask(client, via, request, waits="with-next" in words.options)


def flights_meant(cluster: SteppedCluster, said: Sequence[str]) -> list[Flight]:
    """Return the first message that matches `selector`, or all matches if it starts with `all`."""
    wants_all = said[:1] == ["all"]
    matches = cluster.air.chosen(said[1:] if wants_all else said)
    if not matches:
        if not cluster.air.flights:
            raise StepError("no messages are in flight")
        raise StepError(f"no in-flight message matches {' '.join(said)!r}")
    return matches if wants_all else matches[:1]


def delay(cluster: SteppedCluster, words: Words) -> None:
    *selector, duration = words.said
    seconds = _seconds(duration)
    cluster.delay(flights_meant(cluster, selector), seconds)


def settle(cluster: SteppedCluster, words: Words) -> None:
    cluster.settle(_seconds(words.said[0]) if words.said else 0.0)


def pass_time(cluster: SteppedCluster, words: Words) -> None:
    if words.said:
        cluster.pass_time(_seconds(words.said[0]))
    else:
        cluster.wait()


def _seconds(text: str) -> float:
    return parse_duration(text, option="TIME")


def crash(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.started(words.said[0])
    if "before-answer" in words.options:
        cluster.crash_storing(name, DeathStep.BEFORE_SEND)
    elif "before-store" in words.options:
        cluster.crash_storing(name, DeathStep.BEFORE_COMMIT)
    else:
        cluster.crash(name)


def restart(cluster: SteppedCluster, words: Words) -> None:
    cluster.restart(cluster.existing(words.said[0]))


def pause(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.started(words.said[0])
    cluster.pause(name)
    cluster.note(name, "is paused and queues incoming messages")


def resume(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.started(words.said[0])
    cluster.note(name, "resumed")
    cluster.resume(name)


def wipe(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.stopped(words.said[0])
    cluster.wipe(name)
    cluster.note(name, "lost all data on its disk")


def restore(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.stopped(words.said[0])
    if name not in cluster.backups:
        raise StepError(f"{name} has no backup", hint=f"take one first with `backup {name}`")
    cluster.restore(name, cluster.backups[name])
    cluster.note(name, "was restored from its backup")


def damage(cluster: SteppedCluster, words: Words) -> None:
    name, key = cluster.existing(words.said[0]), words.said[1]
    if not cluster.copy_at(name, key.encode()):
        raise StepError(f"{name} does not store key {key!r}")
    cluster.damage(name, key.encode())
    cluster.note(name, f"has a corrupt record for {key}")


def disk(cluster: SteppedCluster, words: Words) -> None:
    name, state = cluster.existing(words.said[0]), words.said[1]
    if state not in ("full", "free"):
        raise StepError(f"unknown disk state {state!r}", hint="use `full` or `free`")
    is_full = cluster.hosts[name].storage.full = state == "full"
    cluster.note(name, "ran out of disk space" if is_full else "has free disk space again")


def clock(cluster: SteppedCluster, words: Words) -> None:
    name, *offset = words.said
    seconds = _seconds(offset[0]) if offset else 0.0
    direction, sign = ("behind", -1) if "behind" in words.options else ("ahead", 1)
    cluster.hosts[cluster.existing(name)].wall_ahead_ms = sign * round(seconds * 1000)
    description = (
        f"is {format_duration(seconds)} {direction}" if offset else "was reset to the correct time"
    )
    cluster.note("", f"the clock of {name} {description}")


def slow(cluster: SteppedCluster, words: Words) -> None:
    name, *turn = words.said
    seconds = cluster.hosts[cluster.existing(name)].turn_s = _seconds(turn[0]) if turn else 0.0
    description = f"processes incoming messages only once every {format_duration(seconds)}"
    cluster.note(name, description if turn else "is back to normal speed")


def cut(cluster: SteppedCluster, words: Words) -> None:
    kind = "link" if any(">" in word for word in words.said) else "partition"
    selector = LinksMeant.said(kind, words.said)
    links = selector.among(list(cluster.hosts), nodes_by_center(cluster.config))
    cluster.cut_links(links, words.options.get("kind", ""))


def heal(cluster: SteppedCluster, words: Words) -> None:
    fault_ids = [fault.id for fault in cluster.faults]
    if words.said and words.said[0] not in fault_ids:
        hint = f"use one of these IDs: {', '.join(fault_ids)}" if fault_ids else "no links are cut"
        raise StepError(f"unknown fault ID {words.said[0]!r}", hint)
    cluster.heal_links(*words.said)


def groups_meant(words: Words) -> list[str]:
    unknown = [word for word in words.said if word not in GROUPS]
    if unknown:
        raise StepError(
            f"unknown message group {unknown[0]!r}",
            hint=f"use one of these groups: {', '.join(GROUPS)}",
        )
    return words.said


def set_quorum(cluster: SteppedCluster, words: Words) -> None:
    current = cluster.node(cluster.somebody()).parts.quorum.config
    changes = read_pairs(words.said)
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


def where(cluster: SteppedCluster, words: Words) -> None:
    [key] = words.said
    cluster.somebody()
    primaries, fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(key.encode()))
    cluster.note("", f"primary replicas for {key}: {', '.join(primaries)}")
    if fallbacks:
        cluster.note("", f"fallback nodes, in order of preference: {', '.join(fallbacks)}")


def repair(cluster: SteppedCluster, words: Words) -> None:
    name, peer = words.said
    cluster.command(cluster.started(name), REPAIR, peers=[cluster.started(peer)])


def merkle(cluster: SteppedCluster, words: Words) -> None:
    name, peer = words.said
    cluster.command(cluster.started(name), MERKLE, peer=cluster.started(peer))


def hints(cluster: SteppedCluster, words: Words) -> None:
    if words.said not in (["hold"], ["release"]):
        raise StepError(
            f"unknown action {words.said[0]!r}", hint="use `hints hold` or `hints release`"
        )
    is_held = words.said == ["hold"]
    for name in cluster.running():
        cluster.command(name, HINTS_HOLD, held=is_held)
    cluster.note("", f"hinted handoff {'paused' if is_held else 'resumed'} on all running nodes")


def expect(cluster: SteppedCluster, words: Words) -> None:
    assertion = read_claim(" ".join(words.said))
    result = assertion.look(cluster)
    if not result.holds:
        raise RefutedError(result.why)
    cluster.note("", f"assertion passed: {result.why}")


def forget(cluster: SteppedCluster, words: Words) -> None:
    name, key = cluster.started(words.said[0]), words.said[1].encode()
    record = cluster.hosts[name].storage.committed(cluster.ring.partition_of(key), key)
    if record is None or not is_deleted(record.content):
        raise StepError(
            f"{name} has no tombstone for key {words.said[1]!r}",
            hint=f"delete the key first with `del {quoted(words.said[1])}`",
        )
    cluster.forget(name, key)


def fill(cluster: SteppedCluster, words: Words) -> None:
    count, *templates = words.said
    key, value = [*templates, *FILLED[len(templates) :]]
    if not count.isdecimal() or not 0 < int(count) <= FILL_MAX:
        raise StepError(f"COUNT must be an integer from 1 to {FILL_MAX}, not {count!r}")
    cluster.fill(int(count), key, value)


def bench(cluster: SteppedCluster, words: Words) -> None:
    cluster.somebody()
    defaults = WorkloadOptions()
    cluster.bench(
        WorkloadOptions(
            workload=words.options.get("workload", "mixed"),
            in_flight=words.number("in-flight") or 8,
            keys=words.number("keys") or 100,
            seconds=_seconds(words.options.get("time", "1s")),
            warm_up_s=0.0,
            value_bytes=defaults.value_bytes,
            run=cluster.steps,
        )
    )


def scan(cluster: SteppedCluster, words: Words) -> None:
    cluster.somebody()
    cluster.list_keys("".join(words.said))


def add(cluster: SteppedCluster, words: Words) -> None:
    names, dc = words.said, words.options.get("dc", "")
    _change(cluster, words, joining(cluster.config, names, dc=dc))


def remove(cluster: SteppedCluster, words: Words) -> None:
    force = "lost" in words.options
    _change(cluster, words, leaving(cluster.config, words.said, gives_up=force))


def replace_node(cluster: SteppedCluster, words: Words) -> None:
    force = "lost" in words.options
    _change(cluster, words, replacing(cluster.config, words.said[0], gives_up=force))


def capacity(cluster: SteppedCluster, words: Words) -> None:
    try:
        capacities = {name: float(text) for name, text in read_pairs(words.said).items()}
    except ValueError as error:
        raise StepError(
            "capacity must be a number", hint="use NODE=NUMBER, such as `n1=2`"
        ) from error
    _change(cluster, words, reweighing(cluster.config, capacities))


def _change(cluster: SteppedCluster, words: Words, wanted: WantedChange) -> None:
    cluster.somebody()
    if "plan" not in words.options:
        cluster.change(wanted)
        return
    cluster.plan(wanted)
    assert cluster.planned is not None
    cluster.note("", f"the change would move {counted(cluster.planned.moves, 'range replica')}")
