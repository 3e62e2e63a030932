"""Steps as people write them: one a line, a word for what to do, then to what.

    put cart apples --via n1
    deliver n1>n2 put cart
    crash n2

`STEPS` has them all. The usage of a step says which words it takes, to people and to the reader.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from functools import cache
from typing import Final, NamedTuple

from kvctl.lab.steps import meanings
from kvctl.lab.steps.settings import CLUSTER
from kvctl.lab.steps.stepped_cluster import SteppedCluster
from kvctl.lab.steps.usage import StepError, Words, read_words
from kvctl_node.config.unknown_names import did_you_mean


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
        raise StepError("unterminated quoted string") from error
    kind = STEPS.get(ALIASES.get(verb, verb))
    if kind is None:
        hint = did_you_mean(verb, STEPS) or f"use one of these steps: {', '.join(STEPS)}"
        if verb == CLUSTER:
            hint = "move the `cluster` line to the top of the script"
        elif "=" in verb:
            hint = f"put settings on the first line: `cluster {verb}`"
        raise StepError(f"unknown step {verb!r}", hint)
    return kind, read_words(kind.usage, rest)


_MESSAGE = "[all] [FROM>TO] [KIND] [KEY] [NUMBER]"
_ASK = "[--via NODE] [--as CLIENT] [--timeout TIME] [--with-next]"
_READ = f"{_ASK} [-r N] [--mode MODE] [--repair MODE]"
_WRITE = f"{_ASK} [-w N] [--mode MODE] [--blind] [--context] [--after CLIENT]"

STEPS: Final[dict[str, StepKind]] = {
    kind.usage.split()[0]: kind
    for kind in (
        StepKind(f"put KEY VALUE {_WRITE}", "Send a write request from a client.", meanings.write),
        StepKind(f"get KEY {_READ}", "Send a read request from a client.", meanings.get),
        StepKind(f"del KEY {_WRITE}", "Send a delete request from a client.", meanings.write),
        StepKind(
            f"retry {_ASK}", "Resend a client's last request, as after a timeout.", meanings.retry
        ),
        StepKind(
            f"deliver {_MESSAGE}",
            "Deliver an in-flight message.",
            lambda cluster, words: cluster.deliver(meanings.flights_meant(cluster, words.said)),
        ),
        StepKind(
            f"drop {_MESSAGE}",
            "Drop an in-flight message.",
            lambda cluster, words: cluster.drop(meanings.flights_meant(cluster, words.said)),
        ),
        StepKind(
            f"duplicate {_MESSAGE}",
            "Duplicate an in-flight message.",
            lambda cluster, words: cluster.duplicate(meanings.flights_meant(cluster, words.said)),
        ),
        StepKind(
            f"delay {_MESSAGE} TIME", "Deliver a message automatically after TIME.", meanings.delay
        ),
        StepKind(
            "settle [TIME]",
            "Deliver messages until none are in flight, and keep doing so for TIME.",
            meanings.settle,
        ),
        StepKind(
            "time [TIME]",
            "Advance the clock by TIME (default: to the next event, at most 6s).",
            meanings.pass_time,
        ),
        StepKind(
            "crash NODE [--before-answer] [--before-store]",
            "Crash a node immediately, or during its next write.",
            meanings.crash,
        ),
        StepKind("restart NODE", "Restart a node with its existing data.", meanings.restart),
        StepKind(
            "reboot NODE",
            "Simulate a power failure on a node's machine, then restart the node.",
            lambda cluster, words: cluster.reboot(cluster.existing(words.said[0])),
        ),
        StepKind("pause NODE", "Freeze a node without closing its connections.", meanings.pause),
        StepKind(
            "resume NODE",
            "Resume a paused node, which then processes its queued messages.",
            meanings.resume,
        ),
        StepKind("wipe NODE", "Erase the disk of a stopped node.", meanings.wipe),
        StepKind(
            "backup NODE",
            "Take a snapshot of a node's disk.",
            lambda cluster, words: cluster.backup(cluster.existing(words.said[0])),
        ),
        StepKind(
            "restore NODE", "Restore the disk of a stopped node from its backup.", meanings.restore
        ),
        StepKind("damage NODE KEY", "Corrupt a key's record on a node's disk.", meanings.damage),
        StepKind(
            "disk NODE full|free",
            "Fill a node's disk so that it rejects writes, or free the space.",
            meanings.disk,
        ),
        StepKind(
            "clock NODE [TIME] [--behind]",
            "Set a node's clock ahead or behind by TIME; omit TIME to reset it.",
            meanings.clock,
        ),
        StepKind(
            "slow NODE [TIME]",
            "Make each event loop iteration of a node take TIME; omit TIME to reset.",
            meanings.slow,
        ),
        StepKind(
            "cut NODE,... [--kind KIND]",
            "Partition the network (`cut n1,n2 n3`) or cut one direction (`cut n1>n3`).",
            meanings.cut,
        ),
        StepKind("heal [ID]", "Restore all cut links, or only those of one `cut`.", meanings.heal),
        StepKind(
            "hold GROUP...",
            "Hold a group of messages for manual delivery.",
            lambda cluster, words: cluster.let_pass(meanings.groups_meant(words), passes=False),
        ),
        StepKind(
            "pass GROUP...",
            "Deliver a group of messages automatically.",
            lambda cluster, words: cluster.let_pass(meanings.groups_meant(words), passes=True),
        ),
        StepKind("where KEY", "Show a key's primary replicas and fallback nodes.", meanings.where),
        StepKind("repair NODE NODE", "Run anti-entropy repair between two nodes.", meanings.repair),
        StepKind(
            "merkle NODE NODE",
            "Compare the Merkle trees of two nodes without repairing.",
            meanings.merkle,
        ),
        StepKind(
            "hints hold|release",
            "Pause or resume hinted handoff on all running nodes.",
            meanings.hints,
        ),
        StepKind(
            "set NAME=VALUE...",
            "Change the quorum settings `r`, `w` or `mode`.",
            meanings.set_quorum,
        ),
        StepKind(
            "fill COUNT [KEY] [VALUE]",
            "Write COUNT keys; `$n` in KEY or VALUE expands to 1, 2, 3 and so on.",
            meanings.fill,
        ),
        StepKind(
            "forget NODE KEY",
            "Purge a tombstone from one node, bypassing the tombstone GC safety checks.",
            meanings.forget,
        ),
        StepKind(
            "expect CLAIM...", "Check an assertion, such as `siblings(cart) > 1`.", meanings.expect
        ),
        StepKind("scan [PREFIX]", "List keys from a client.", meanings.scan),
        StepKind(
            "bench [--workload WORKLOAD] [--in-flight N] [--keys N] [--time TIME]",
            "Run a read/write workload and verify every response.",
            meanings.bench,
        ),
        StepKind("add [NODE]... [--dc DC] [--plan]", "Add nodes to the cluster.", meanings.add),
        StepKind(
            "remove NODE... [--lost] [--plan]",
            "Decommission nodes, or force-remove them with `--lost`.",
            meanings.remove,
        ),
        StepKind(
            "replace NODE [--lost] [--plan]",
            "Replace a node with a new one.",
            meanings.replace_node,
        ),
        StepKind(
            "capacity NODE=NUMBER... [--plan]",
            "Change the capacity of nodes, which sets their share of the ring.",
            meanings.capacity,
        ),
        StepKind(
            "cancel",
            "Roll back the membership change in progress.",
            lambda cluster, _: cluster.cancel_change(),
        ),
    )
}
"""All steps, by their first word."""
ALIASES: Final = {
    "kill": "crash",
    "stop": "crash",
    "start": "restart",
    "partition": "cut",
    "link": "cut",
    "delete": "del",
}
"""Names of the same on the command line."""
