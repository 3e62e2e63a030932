"""Steps as people write them: one a line, a word for what to do, then to what.

    put cart apples --via n1
    deliver n1>n2 put cart
    crash n2

`STEPS` has them all. The usage of a step says which words it takes, to people and to the reader.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from functools import cache
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kvctl.cluster.faults.fault_links import described_links, partition_links
from kvctl.cluster.members.wanted import WantedChange, joining, leaving, replacing, reweighing
from kvctl.cluster.node_names import nodes_by_center, nodes_meant
from kvctl.errors import RefutedError
from kvctl.experiments.bench.workload import WorkloadOptions
from kvctl.lab.claims.claim import read_claim
from kvctl.lab.steps.air import Flight
from kvctl.lab.steps.message_words import GROUPS, listed
from kvctl.lab.steps.settings import CLUSTER, read_pairs
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl.lab.steps.usage import StepError, Words, read_words
from kvctl.lab.virtual_hosts import DeathStep
from kvctl.output.text.durations import format_duration, parse_duration
from kvctl_node.causality.siblings import is_deleted
from kvctl_node.config import QuorumConfig, QuorumMode
from kvctl_node.config.unknown_names import did_you_mean
from kvctl_node.protocol.admin_messages import HINTS_HOLD, MERKLE, REPAIR
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, PutKind, RepairMode

CLIENT = "the client"
"""Who asks if nobody is named."""


class StepKind(NamedTuple):
    """What can be done in a run."""

    usage: str
    summary: str
    take: Callable[[SteppedCluster, Words], None]


@cache
def read_step(line: str) -> tuple[StepKind, Words]:
    """What a line means; the same ones come again when a step is taken back. Raises `StepError`."""
    try:
        verb, *rest = shlex.split(line, comments=True)
    except ValueError as error:
        raise StepError("a quotation is not closed.") from error
    kind = STEPS.get(ALIASES.get(verb, verb))
    if kind is None:
        hint = did_you_mean(verb, STEPS) or f"there are {', '.join(STEPS)}."
        if verb == CLUSTER:
            hint = "only the first line names the cluster."
        elif "=" in verb:
            hint = f"the first line has all settings: cluster {verb}."
        raise StepError(f"{verb!r} is no step.", hint)
    return kind, read_words(kind.usage, rest)


# ---------------------------------------------------------------- what each step does


def _write(cluster: SteppedCluster, words: Words) -> None:
    """Put a value, or delete if there is none."""
    key, value = [*words.said, None][:2]
    assert key is not None
    client, context, kind = words.options.get("as", CLIENT), b"", PutKind.OVERWRITE
    if "blind" in words.options:
        kind = PutKind.BLIND
    if "context" in words.options or "after" in words.options:
        kind, knowing = PutKind.CONTEXT, words.options.get("after", client)
        context = cluster.seen.get((knowing, key.encode()), b"")
        if not context:
            raise StepError(f"{knowing} has not read {key} yet.", hint=f"get {key} --as {knowing}")
    request = cluster.put_request(key, value, kind=kind, context=context, w=words.number("w"))
    _ask(cluster, words, client, request)


def _get(cluster: SteppedCluster, words: Words) -> None:
    mode = words.options.get("repair", "async")
    if mode.upper() not in RepairMode.__members__:
        raise StepError(f"no repair is {mode!r}.", hint="there are async and blocking.")
    [key] = words.said
    request = cluster.get_request(key, r=words.number("r"), repair=RepairMode[mode.upper()])
    _ask(cluster, words, words.options.get("as", CLIENT), request)


def _retry(cluster: SteppedCluster, words: Words) -> None:
    client = words.options.get("as", CLIENT)
    request = cluster.again(client)
    if request is None:
        raise StepError(f"{client} has not asked for anything yet.", hint="put cart apples")
    _ask(cluster, words, client, request)


def _ask(
    cluster: SteppedCluster, words: Words, client: str, request: ClientPut | ClientGet
) -> None:
    """Bring a node the request of a client."""
    if "timeout" in words.options:
        seconds = _seconds(words.options["timeout"])
        request = replace(request, deadline_ms=cluster.wall_ms + round(seconds * 1000))
    if "mode" in words.options:
        request = replace(request, mode=int(QuorumMode.parse(words.options["mode"])))
    via = cluster.door(request.key, words.options.get("via", ""))
    cluster.ask(client, via, request, waits="with-next" in words.options)


def _flights(cluster: SteppedCluster, said: Sequence[str]) -> list[Flight]:
    """The messages that are meant: the first that fits, or with `all` all of them."""
    wants_all = said[:1] == ["all"]
    found = cluster.air.chosen(said[1:] if wants_all else said)
    if not found:
        named = " ".join(said)
        hint = "" if cluster.air.flights else "nothing is under way."
        raise StepError(f"no message is {named!r}." if named else "there is no message.", hint)
    return found if wants_all else found[:1]


def _delay(cluster: SteppedCluster, words: Words) -> None:
    *said, duration = words.said
    seconds = _seconds(duration)
    cluster.delay(_flights(cluster, said), seconds)


def _settle(cluster: SteppedCluster, words: Words) -> None:
    cluster.settle(_seconds(words.said[0]) if words.said else 0.0)


def _time(cluster: SteppedCluster, words: Words) -> None:
    if words.said:
        cluster.pass_time(_seconds(words.said[0]))
    else:
        cluster.wait()


def _seconds(text: str) -> float:
    return parse_duration(text, option="the time")


def _crash(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.started(words.said[0])
    if "before-answer" in words.options:
        cluster.crash_storing(name, DeathStep.BEFORE_SEND)
    elif "before-store" in words.options:
        cluster.crash_storing(name, DeathStep.BEFORE_COMMIT)
    else:
        cluster.crash(name)


def _restart(cluster: SteppedCluster, words: Words) -> None:
    cluster.restart(cluster.existing(words.said[0]))


def _pause(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.started(words.said[0])
    cluster.pause(name)
    cluster.note(name, "stands still, and what arrives has to wait")


def _resume(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.started(words.said[0])
    cluster.note(name, "goes on")
    cluster.resume(name)


def _wipe(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.stopped(words.said[0])
    cluster.wipe(name)
    cluster.note(name, "has an empty disk now")


def _restore(cluster: SteppedCluster, words: Words) -> None:
    name = cluster.stopped(words.said[0])
    if name not in cluster.backups:
        raise StepError(f"there is no backup of {name}.", hint=f"backup {name} makes one.")
    cluster.restore(name, cluster.backups[name])
    cluster.note(name, "has its disk back as it was at its backup")


def _damage(cluster: SteppedCluster, words: Words) -> None:
    name, key = cluster.existing(words.said[0]), words.said[1]
    if not cluster.copy_at(name, key.encode()):
        raise StepError(f"{name} has no copy of {key}.")
    cluster.damage(name, key.encode())
    cluster.note(name, f"cannot read its copy of {key} any more")


def _disk(cluster: SteppedCluster, words: Words) -> None:
    name, state = cluster.existing(words.said[0]), words.said[1]
    if state not in ("full", "free"):
        raise StepError("a disk is full or free.", hint=f"disk {name} full")
    is_full = cluster.hosts[name].storage.full = state == "full"
    cluster.note(name, "has a full disk, and takes no writes" if is_full else "has room again")


def _clock(cluster: SteppedCluster, words: Words) -> None:
    name, *offset = words.said
    seconds = _seconds(offset[0]) if offset else 0.0
    way, sign = ("behind", -1) if "behind" in words.options else ("ahead", 1)
    cluster.hosts[cluster.existing(name)].wall_ahead_ms = sign * round(seconds * 1000)
    how = f"{format_duration(seconds)} {way}" if offset else "right"
    cluster.note(name, f"has a clock that is {how}")


def _slow(cluster: SteppedCluster, words: Words) -> None:
    name, *turn = words.said
    seconds = cluster.hosts[cluster.existing(name)].turn_s = _seconds(turn[0]) if turn else 0.0
    told = f"looks at what arrives only every {format_duration(seconds)}"
    cluster.note(name, told if turn else "is quick again")


def _cut(cluster: SteppedCluster, words: Words) -> None:
    names, centers = list(cluster.hosts), nodes_by_center(cluster.config)
    if any(">" in word for word in words.said):
        links = described_links(names, words.said, centers)
    else:
        sides = [nodes_meant(centers, word.split(",")) for word in words.said]
        links = partition_links(names, sides)[0]
    cluster.cut_links(links, words.options.get("kind", ""))


def _heal(cluster: SteppedCluster, words: Words) -> None:
    there = [fault.id for fault in cluster.faults]
    if words.said and words.said[0] not in there:
        hint = f"there are {listed(there)}." if there else "no link is cut."
        raise StepError(f"there is no cut {words.said[0]}.", hint)
    cluster.heal_links(*words.said)


def _groups(words: Words) -> list[str]:
    unknown = [word for word in words.said if word not in GROUPS]
    if unknown:
        raise StepError(f"{unknown[0]!r} is no group.", hint=f"there are {', '.join(GROUPS)}.")
    return words.said


def _set(cluster: SteppedCluster, words: Words) -> None:
    now = cluster.node(cluster.somebody()).parts.quorum.config
    wanted = read_pairs(words.said)
    unknown = wanted.keys() - {"r", "w", "mode"}
    if unknown:
        raise StepError(f"{min(unknown)!r} cannot be set.", hint="set r=1 w=3 mode=strict")
    try:
        document = {**msgspec.structs.asdict(now), **wanted}
        quorum = msgspec.convert(document, QuorumConfig, strict=False)
    except msgspec.ValidationError as error:
        raise StepError(f"that is no quorum: {error}.", hint="set r=1 w=3 mode=strict") from error
    quorum.validate()
    cluster.set_quorum(quorum.r, quorum.w, quorum.mode)


def _where(cluster: SteppedCluster, words: Words) -> None:
    [key] = words.said
    cluster.somebody()
    owners, others = cluster.ring.preference_list(cluster.ring.partition_of(key.encode()))
    stand_in = f", and {listed(others)} would stand in, in this order" if others else ""
    cluster.note("", f"{key} belongs to {listed(owners)}{stand_in}")


def _repair(cluster: SteppedCluster, words: Words) -> None:
    one, other = words.said
    cluster.command(cluster.started(one), REPAIR, peers=[cluster.started(other)])


def _merkle(cluster: SteppedCluster, words: Words) -> None:
    one, other = words.said
    cluster.command(cluster.started(one), MERKLE, peer=cluster.started(other))


def _hints(cluster: SteppedCluster, words: Words) -> None:
    if words.said not in (["hold"], ["release"]):
        raise StepError("hints are held or released.", hint="hints hold")
    is_held = words.said == ["hold"]
    for name in cluster.running():
        cluster.command(name, HINTS_HOLD, held=is_held)
    cluster.note("", f"all nodes {'keep their hints' if is_held else 'bring their hints home'}")


def _expect(cluster: SteppedCluster, words: Words) -> None:
    claim = read_claim(" ".join(words.said))
    found = claim.look(cluster)
    if not found.holds:
        raise RefutedError(found.why)
    cluster.note("", f"{claim.text} holds: {found.why.rstrip('.')}")


def _forget(cluster: SteppedCluster, words: Words) -> None:
    name, key = cluster.started(words.said[0]), words.said[1].encode()
    copy = cluster.hosts[name].storage.committed(cluster.ring.partition_of(key), key)
    if copy is None or not is_deleted(copy.content):
        raise StepError(f"{name} holds no delete of {words.said[1]}.", hint="del KEY deletes it.")
    cluster.forget(name, key)


def _fill(cluster: SteppedCluster, words: Words) -> None:
    count, key, value = [*words.said, "k$n", "v"][:3] if len(words.said) < 3 else words.said
    if not count.isdecimal() or not 0 < int(count) <= FILL_MAX:
        raise StepError(f"{count!r} is no number from 1 to {FILL_MAX}.")
    cluster.fill(int(count), key, value)


def _bench(cluster: SteppedCluster, words: Words) -> None:
    cluster.somebody()
    usual = WorkloadOptions()
    cluster.bench(
        WorkloadOptions(
            workload=words.options.get("workload", "mixed"),
            in_flight=words.number("in-flight") or 8,
            keys=words.number("keys") or 100,
            seconds=_seconds(words.options.get("time", "1s")),
            warm_up_s=0.0,
            value_bytes=usual.value_bytes,
            run=cluster.steps,
        )
    )


def _scan(cluster: SteppedCluster, words: Words) -> None:
    cluster.somebody()
    cluster.list_keys("".join(words.said))


def _add(cluster: SteppedCluster, words: Words) -> None:
    names, center = words.said, words.options.get("dc", "")
    _change(cluster, words, joining(cluster.config, names, count=len(names), dc=center))


def _remove(cluster: SteppedCluster, words: Words) -> None:
    gives_up = "lost" in words.options
    _change(cluster, words, leaving(cluster.config, words.said, gives_up=gives_up))


def _replace(cluster: SteppedCluster, words: Words) -> None:
    gives_up = "lost" in words.options
    _change(cluster, words, replacing(cluster.config, words.said[0], gives_up=gives_up))


def _capacity(cluster: SteppedCluster, words: Words) -> None:
    try:
        capacities = {name: float(text) for name, text in read_pairs(words.said).items()}
    except ValueError as error:
        raise StepError("a capacity is a number.", hint="such as n1=2.") from error
    _change(cluster, words, reweighing(cluster.config, capacities))


def _change(cluster: SteppedCluster, words: Words, wanted: WantedChange) -> None:
    cluster.somebody()
    if "plan" not in words.options:
        cluster.change(wanted)
        return
    cluster.plan(wanted)
    assert cluster.planned is not None
    cluster.note("", f"{cluster.planned.moves} copies of partitions would move")


FILL_MAX = 10_000
_MESSAGE = "[all] [FROM>TO] [KIND] [KEY] [NUMBER]"
_ASK = "[--via NODE] [--as CLIENT] [--timeout TIME] [--with-next]"
_READ = f"{_ASK} [-r N] [--mode MODE] [--repair MODE]"
_WRITE = f"{_ASK} [-w N] [--mode MODE] [--blind] [--context] [--after CLIENT]"

STEPS: Final[dict[str, StepKind]] = {
    kind.usage.split()[0]: kind
    for kind in (
        StepKind(f"put KEY VALUE {_WRITE}", "A client writes.", _write),
        StepKind(f"get KEY {_READ}", "A client reads.", _get),
        StepKind(f"del KEY {_WRITE}", "A client deletes.", _write),
        StepKind(f"retry {_ASK}", "A client asks again, as one does that got no answer.", _retry),
        StepKind(
            f"deliver {_MESSAGE}",
            "A message arrives.",
            lambda cluster, words: cluster.deliver(_flights(cluster, words.said)),
        ),
        StepKind(
            f"drop {_MESSAGE}",
            "A message is lost.",
            lambda cluster, words: cluster.drop(_flights(cluster, words.said)),
        ),
        StepKind(
            f"duplicate {_MESSAGE}",
            "A message will arrive twice.",
            lambda cluster, words: cluster.duplicate(_flights(cluster, words.said)),
        ),
        StepKind(f"delay {_MESSAGE} TIME", "A message arrives by itself, later.", _delay),
        StepKind("settle [TIME]", "All messages arrive, with what follows in that time.", _settle),
        StepKind(
            "time [TIME]", "Time passes: by default until something happens, 6s at most.", _time
        ),
        StepKind(
            "crash NODE [--before-answer] [--before-store]",
            "A node dies: now, or when it stores something.",
            _crash,
        ),
        StepKind("restart NODE", "A node starts on the disk that it had.", _restart),
        StepKind(
            "reboot NODE",
            "The machine of a node loses its power, and starts again.",
            lambda cluster, words: cluster.reboot(cluster.existing(words.said[0])),
        ),
        StepKind("pause NODE", "A node stands still; its connections stay.", _pause),
        StepKind("resume NODE", "It goes on, with all that arrived.", _resume),
        StepKind("wipe NODE", "A node that is down loses its disk.", _wipe),
        StepKind(
            "backup NODE",
            "The disk of a node is copied as it is.",
            lambda cluster, words: cluster.backup(cluster.existing(words.said[0])),
        ),
        StepKind("restore NODE", "A node that is down gets back the copy of its disk.", _restore),
        StepKind("damage NODE KEY", "A copy on a disk cannot be read any more.", _damage),
        StepKind("disk NODE full|free", "A disk takes no writes, or has room again.", _disk),
        StepKind(
            "clock NODE [TIME] [--behind]", "A clock is so far ahead or behind, or right.", _clock
        ),
        StepKind("slow NODE [TIME]", "Each turn of a node takes so long, or no time.", _slow),
        StepKind(
            "cut NODE,... [--kind KIND]",
            "Links lose all, or all of a kind: `cut n1,n2 n3`, `cut n1>n3`.",
            _cut,
        ),
        StepKind("heal [ID]", "Links are whole again: all, or those of one `cut`.", _heal),
        StepKind(
            "hold GROUP...",
            "Messages of a group wait to be delivered.",
            lambda cluster, words: cluster.let_pass(_groups(words), passes=False),
        ),
        StepKind(
            "pass GROUP...",
            "Messages of a group pass by themselves.",
            lambda cluster, words: cluster.let_pass(_groups(words), passes=True),
        ),
        StepKind("where KEY", "Says which nodes own a key.", _where),
        StepKind("repair NODE NODE", "Two nodes compare their trees, and merge.", _repair),
        StepKind("merkle NODE NODE", "Two nodes compare their trees, no more.", _merkle),
        StepKind("hints hold|release", "Nodes keep their hints, or push them again.", _hints),
        StepKind("set NAME=VALUE...", "Change r, w or mode.", _set),
        StepKind("fill COUNT [KEY] [VALUE]", "Stores many keys; $n in them counts.", _fill),
        StepKind(
            "forget NODE KEY",
            "A node forgets a delete and asks nobody, which breaks a rule.",
            _forget,
        ),
        StepKind("expect CLAIM...", "A claim has to hold, such as `siblings(cart) > 1`.", _expect),
        StepKind("scan [PREFIX]", "A client lists keys.", _scan),
        StepKind(
            "bench [--workload WORKLOAD] [--in-flight N] [--keys N] [--time TIME]",
            "A client writes and reads all the time, and checks every answer.",
            _bench,
        ),
        StepKind("add NODE... [--dc DC] [--plan]", "New nodes join.", _add),
        StepKind(
            "remove NODE... [--lost] [--plan]",
            "Nodes hand over what they have, and leave.",
            _remove,
        ),
        StepKind(
            "replace NODE [--lost] [--plan]", "A new node takes the place of another.", _replace
        ),
        StepKind("capacity NODE=NUMBER... [--plan]", "Nodes own more, or less.", _capacity),
        StepKind(
            "cancel",
            "The change of the members that is under way is taken back.",
            lambda cluster, _: cluster.cancel_change(),
        ),
    )
}
"""All steps, by their first word."""
ALIASES: Final = {"kill": "crash", "start": "restart", "partition": "cut", "delete": "del"}
"""Names of the same on the command line."""
