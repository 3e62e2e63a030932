"""The step language: one step per line, written as a verb followed by arguments.

For example:

    put cart apples --via n1
    deliver n1>n2 put cart
    crash n2

`STEPS` lists every step. A step's usage string serves as both help text and parser specification.
"""

import re
from collections.abc import Callable
from functools import cache
from typing import Final, NamedTuple

from kvctl.extensions.lab.steps import handlers, request_handlers
from kvctl.extensions.lab.steps.args import ParsedArgs, StepError, parse_args, split_words
from kvctl.extensions.lab.steps.settings import CLUSTER
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl_node.config.suggestions import did_you_mean


class StepKind(NamedTuple):
    """The definition of a step: its usage string, help summary and handler."""

    usage: str
    summary: str
    handler: Callable[[SteppedCluster, ParsedArgs], None]

    @property
    def verb(self) -> str:
        """The step's name. In a two-word name, the second word is also the first argument."""
        return re.split(r" (?![a-z]+ )", self.usage)[0]


@cache
def parse_step(line: str) -> tuple[StepKind, ParsedArgs]:
    """Parse a line into a step definition and its arguments. Raise `StepError` if it is invalid.

    Results are cached because undo replays the same lines.
    """
    words = split_words(line)
    if not words:
        raise StepError("missing step", hint="type a step before the comment")
    verb, *rest = words
    kind = STEPS.get(" ".join([verb, *rest[:1]])) or STEPS.get(ALIASES.get(verb, verb))
    if kind is None or " " in verb:
        hint = did_you_mean(verb, STEPS) or f"use one of these steps: {', '.join(STEPS)}"
        if verb == CLUSTER:
            hint = "move the `cluster` line to the top of the script"
        elif "=" in verb:
            hint = f"put settings on the first line: `cluster {verb}`"
        raise StepError(f"unknown step {verb!r}", hint)
    return kind, parse_args(kind.usage, rest)


_MESSAGE = "[all] [FROM>TO] [KIND] [KEY] [NUMBER]"
_REQUEST = "[--via NODE] [--as CLIENT] [--timeout TIME] [--with-next]"
_READ = f"{_REQUEST} [-r N] [--mode MODE] [--repair MODE]"
_WRITE = f"{_REQUEST} [-w N] [--mode MODE] [--blind] [--context] [--after CLIENT]"
_CONDITION = "[--if-revision N] [--if-value VALUE]"
_UPDATE = f"{_REQUEST} [-w N] [--mode MODE]"

STEPS: Final[dict[str, StepKind]] = {
    kind.verb: kind
    for kind in (
        StepKind(
            f"put KEY VALUE {_WRITE} [--ttl TIME] {_CONDITION} [--if-absent]",
            "Send a write request from a client.",
            request_handlers.write,
        ),
        StepKind(f"get KEY {_READ}", "Send a read request from a client.", request_handlers.get),
        StepKind(
            f"del KEY {_WRITE} {_CONDITION}",
            "Send a delete request from a client.",
            request_handlers.write,
        ),
        StepKind(
            f"incr KEY [--by N] {_UPDATE} [--ttl TIME]",
            "Add N (default: 1) to a counter, or to the integer in a linearizable key.",
            request_handlers.increment,
        ),
        StepKind(
            f"set add KEY ELEMENT... {_UPDATE} [--ttl TIME]",
            "Add elements to a set.",
            request_handlers.update_set,
        ),
        StepKind(
            f"set rm KEY ELEMENT... {_UPDATE}",
            "Remove elements from a set.",
            request_handlers.update_set,
        ),
        StepKind(
            f"retry {_REQUEST}",
            "Resend a client's last request, as a client would after a timeout.",
            request_handlers.retry,
        ),
        StepKind(
            f"deliver {_MESSAGE}",
            "Deliver an in-flight message.",
            lambda cluster, args: cluster.deliver(
                handlers.select_messages(cluster, args.positional)
            ),
        ),
        StepKind(
            f"drop {_MESSAGE}",
            "Drop an in-flight message.",
            lambda cluster, args: cluster.drop(handlers.select_messages(cluster, args.positional)),
        ),
        StepKind(
            f"duplicate {_MESSAGE}",
            "Duplicate an in-flight message.",
            lambda cluster, args: cluster.duplicate(
                handlers.select_messages(cluster, args.positional)
            ),
        ),
        StepKind(
            f"delay {_MESSAGE} TIME",
            "Delay a message by TIME, then deliver it automatically.",
            handlers.delay,
        ),
        StepKind(
            "settle [TIME]",
            "Deliver all in-flight messages, then keep delivering new ones for TIME.",
            handlers.settle,
        ),
        StepKind(
            "time [TIME]",
            "Advance the clock by TIME (default: to the next event, at most 6s).",
            handlers.pass_time,
        ),
        StepKind(
            "crash NODE [--before-answer] [--before-store]",
            "Crash a node immediately, or during its next write.",
            handlers.crash,
        ),
        StepKind("restart NODE", "Restart a node with its existing data.", handlers.restart),
        StepKind(
            "reboot NODE",
            "Simulate a power failure on a node's machine, then restart the node.",
            lambda cluster, args: cluster.reboot(cluster.require_node(args.positional[0])),
        ),
        StepKind("pause NODE", "Freeze a node without closing its connections.", handlers.pause),
        StepKind(
            "resume NODE",
            "Resume a paused node, which then processes its queued messages.",
            handlers.resume,
        ),
        StepKind("wipe NODE", "Erase the disk of a stopped node.", handlers.wipe),
        StepKind(
            "backup NODE",
            "Take a snapshot of a node's disk.",
            lambda cluster, args: cluster.backup(cluster.require_node(args.positional[0])),
        ),
        StepKind(
            "restore NODE", "Restore the disk of a stopped node from its backup.", handlers.restore
        ),
        StepKind("damage NODE KEY", "Corrupt a key's record on a node's disk.", handlers.damage),
        StepKind(
            "disk NODE full|free",
            "Fill a node's disk so that it rejects writes, or free the space.",
            handlers.disk,
        ),
        StepKind(
            "clock NODE [TIME] [--behind]",
            "Skew a node's clock by TIME; omit TIME to reset the clock.",
            handlers.clock,
        ),
        StepKind(
            "slow NODE [TIME]",
            "Make each iteration of a node's event loop take TIME; omit TIME for normal speed.",
            handlers.slow,
        ),
        StepKind(
            "cut NODE,... [--kind KIND]",
            "Partition the network (`cut n1,n2 n3`) or cut one direction (`cut n1>n3`).",
            handlers.cut,
        ),
        StepKind(
            "heal [ID]",
            "Restore all cut links, or only those cut by the fault with the given ID.",
            handlers.heal,
        ),
        StepKind(
            "hold GROUP...",
            "Hold messages in the given groups until you deliver them manually.",
            lambda cluster, args: cluster.set_auto_delivery(
                handlers.parse_groups(args), enabled=False
            ),
        ),
        StepKind(
            "pass GROUP...",
            "Deliver messages in the given groups automatically.",
            lambda cluster, args: cluster.set_auto_delivery(
                handlers.parse_groups(args), enabled=True
            ),
        ),
        StepKind("where KEY", "Show a key's primary replicas and fallback nodes.", handlers.where),
        StepKind("repair NODE NODE", "Run anti-entropy repair between two nodes.", handlers.repair),
        StepKind(
            "merkle NODE NODE",
            "Compare the Merkle trees of two nodes without repairing any data.",
            handlers.merkle,
        ),
        StepKind(
            "hints hold|release",
            "Pause or resume hinted handoff on all running nodes.",
            handlers.hints,
        ),
        StepKind(
            "set NAME=VALUE...",
            "Change the quorum settings `r`, `w` or `mode`.",
            handlers.set_quorum,
        ),
        StepKind(
            "fill COUNT [KEY] [VALUE]",
            "Write COUNT keys; `$n` in KEY or VALUE expands to 1, 2, 3 and so on.",
            handlers.fill,
        ),
        StepKind(
            "forget NODE KEY",
            "Purge a tombstone from one node, bypassing the tombstone GC safety checks.",
            handlers.forget,
        ),
        StepKind(
            "expect CLAIM...", "Check an assertion, such as `siblings(cart) > 1`.", handlers.expect
        ),
        StepKind(
            "scan [PREFIX]", "List keys by sending a scan request from a client.", handlers.scan
        ),
        StepKind(
            "bench [--workload WORKLOAD] [--in-flight N] [--keys N] [--time TIME]",
            "Run a read/write workload and verify every response.",
            handlers.bench,
        ),
        StepKind("add [NODE]... [--dc DC] [--plan]", "Add nodes to the cluster.", handlers.add),
        StepKind(
            "remove NODE... [--lost] [--plan]",
            "Decommission nodes, or force-remove them with `--lost`.",
            handlers.remove,
        ),
        StepKind(
            "replace NODE [--lost] [--plan]",
            "Replace a node with a new one.",
            handlers.replace_node,
        ),
        StepKind(
            "capacity NODE=NUMBER... [--plan]",
            "Change node capacities, which determine each node's share of the ring.",
            handlers.capacity,
        ),
        StepKind(
            "cancel",
            "Roll back the membership change in progress.",
            lambda cluster, _: cluster.cancel_change(),
        ),
    )
}
"""Step definitions by verb."""
ALIASES: Final = {
    "kill": "crash",
    "stop": "crash",
    "start": "restart",
    "partition": "cut",
    "link": "cut",
    "delete": "del",
}
"""CLI command names that are accepted as synonyms for steps."""
