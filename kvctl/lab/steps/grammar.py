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


_MESSAGE = "[all] [FROM>TO] [KIND] [KEY] [NUMBER]"
_ASK = "[--via NODE] [--as CLIENT] [--timeout TIME] [--with-next]"
_READ = f"{_ASK} [-r N] [--mode MODE] [--repair MODE]"
_WRITE = f"{_ASK} [-w N] [--mode MODE] [--blind] [--context] [--after CLIENT]"

STEPS: Final[dict[str, StepKind]] = {
    kind.usage.split()[0]: kind
    for kind in (
        StepKind(f"put KEY VALUE {_WRITE}", "A client writes.", meanings.write),
        StepKind(f"get KEY {_READ}", "A client reads.", meanings.get),
        StepKind(f"del KEY {_WRITE}", "A client deletes.", meanings.write),
        StepKind(
            f"retry {_ASK}", "A client asks again, as one does that got no answer.", meanings.retry
        ),
        StepKind(
            f"deliver {_MESSAGE}",
            "A message arrives.",
            lambda cluster, words: cluster.deliver(meanings.flights_meant(cluster, words.said)),
        ),
        StepKind(
            f"drop {_MESSAGE}",
            "A message is lost.",
            lambda cluster, words: cluster.drop(meanings.flights_meant(cluster, words.said)),
        ),
        StepKind(
            f"duplicate {_MESSAGE}",
            "A message will arrive twice.",
            lambda cluster, words: cluster.duplicate(meanings.flights_meant(cluster, words.said)),
        ),
        StepKind(f"delay {_MESSAGE} TIME", "A message arrives by itself, later.", meanings.delay),
        StepKind(
            "settle [TIME]", "All messages arrive, with what follows in that time.", meanings.settle
        ),
        StepKind(
            "time [TIME]",
            "Time passes: by default until something happens, 6s at most.",
            meanings.pass_time,
        ),
        StepKind(
            "crash NODE [--before-answer] [--before-store]",
            "A node dies: now, or when it stores something.",
            meanings.crash,
        ),
        StepKind("restart NODE", "A node starts on the disk that it had.", meanings.restart),
        StepKind(
            "reboot NODE",
            "The machine of a node loses its power, and starts again.",
            lambda cluster, words: cluster.reboot(cluster.existing(words.said[0])),
        ),
        StepKind("pause NODE", "A node stands still; its connections stay.", meanings.pause),
        StepKind("resume NODE", "It goes on, with all that arrived.", meanings.resume),
        StepKind("wipe NODE", "A node that is down loses its disk.", meanings.wipe),
        StepKind(
            "backup NODE",
            "The disk of a node is copied as it is.",
            lambda cluster, words: cluster.backup(cluster.existing(words.said[0])),
        ),
        StepKind(
            "restore NODE", "A node that is down gets back the copy of its disk.", meanings.restore
        ),
        StepKind("damage NODE KEY", "A copy on a disk cannot be read any more.", meanings.damage),
        StepKind(
            "disk NODE full|free", "A disk takes no writes, or has room again.", meanings.disk
        ),
        StepKind(
            "clock NODE [TIME] [--behind]",
            "A clock is so far ahead or behind, or right.",
            meanings.clock,
        ),
        StepKind(
            "slow NODE [TIME]", "Each turn of a node takes so long, or no time.", meanings.slow
        ),
        StepKind(
            "cut NODE,... [--kind KIND]",
            "Links lose all, or all of a kind: `cut n1,n2 n3`, `cut n1>n3`.",
            meanings.cut,
        ),
        StepKind("heal [ID]", "Links are whole again: all, or those of one `cut`.", meanings.heal),
        StepKind(
            "hold GROUP...",
            "Messages of a group wait to be delivered.",
            lambda cluster, words: cluster.let_pass(meanings.groups_meant(words), passes=False),
        ),
        StepKind(
            "pass GROUP...",
            "Messages of a group pass by themselves.",
            lambda cluster, words: cluster.let_pass(meanings.groups_meant(words), passes=True),
        ),
        StepKind("where KEY", "Says which nodes own a key.", meanings.where),
        StepKind("repair NODE NODE", "Two nodes compare their trees, and merge.", meanings.repair),
        StepKind("merkle NODE NODE", "Two nodes compare their trees, no more.", meanings.merkle),
        StepKind(
            "hints hold|release", "Nodes keep their hints, or push them again.", meanings.hints
        ),
        StepKind("set NAME=VALUE...", "Change r, w or mode.", meanings.set_quorum),
        StepKind("fill COUNT [KEY] [VALUE]", "Stores many keys; $n in them counts.", meanings.fill),
        StepKind(
            "forget NODE KEY",
            "A node forgets a delete and asks nobody, which breaks a rule.",
            meanings.forget,
        ),
        StepKind(
            "expect CLAIM...", "A claim has to hold, such as `siblings(cart) > 1`.", meanings.expect
        ),
        StepKind("scan [PREFIX]", "A client lists keys.", meanings.scan),
        StepKind(
            "bench [--workload WORKLOAD] [--in-flight N] [--keys N] [--time TIME]",
            "A client writes and reads all the time, and checks every answer.",
            meanings.bench,
        ),
        StepKind("add [NODE]... [--dc DC] [--plan]", "New nodes join.", meanings.add),
        StepKind(
            "remove NODE... [--lost] [--plan]",
            "Nodes hand over what they have, and leave.",
            meanings.remove,
        ),
        StepKind(
            "replace NODE [--lost] [--plan]",
            "A new node takes the place of another.",
            meanings.replace_node,
        ),
        StepKind("capacity NODE=NUMBER... [--plan]", "Nodes own more, or less.", meanings.capacity),
        StepKind(
            "cancel",
            "The change of the members that is under way is taken back.",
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
