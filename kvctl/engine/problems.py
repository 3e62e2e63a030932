"""The problems that `kvctl status`, `/health` and the dashboard report, and their only wording.

The code that finds a problem states its kind, its node and its facts. Other code decides by the
kind and the severity, and never by the words. Recordings contain the names of the kinds and of
their facts, so add to them, but never rename or remove one.
"""

from collections.abc import Callable, Iterable
from enum import Enum
from typing import Self

import msgspec

from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice

Fact = str | int | float | tuple[str, ...]


class Severity(Enum):
    """What a problem means for the health checks and for the displays."""

    MINOR = "minor"
    """Only performance is affected. The dashboard's header omits the problem."""
    WARNING = "warning"
    """The problem is displayed, but fails no check."""
    FAILURE = "failure"
    """`kvctl status --check` fails, and `/health` reports `degraded`."""
    DATA_LOSS = "data loss"
    """Like a warning, but the dashboard displays the problem before all others."""


_MINOR, _WARNING, _FAILURE, _DATA_LOSS = Severity


class ProblemKind(Enum):
    """A kind of problem: its name, severity, summary, and optionally a remedy or an explanation.

    The subject of a summary is the node, and braces name facts or `node`. The problems of one node
    are displayed in the order of this table.
    """

    severity: Severity
    summary: str
    sequel: Advice | str

    def __new__(cls, name: str, *_: object) -> Self:
        kind = object.__new__(cls)
        kind._value_ = name
        return kind

    def __init__(self, _: str, severity: Severity, summary: str, sequel: Advice | str = "") -> None:
        self.severity, self.summary, self.sequel = severity, summary, sequel

    # Why a node does not respond.
    DIRECTORY_MISSING = (
        "directory_missing",
        _FAILURE,
        "data directory is missing",
        Advice("run {} to create a new one", ("start", "{node}")),
    )
    KILLED = "killed", _FAILURE, "killed by `kvctl kill`"
    EXITED = "exited", _FAILURE, "{message}"
    CANNOT_START = "cannot_start", _FAILURE, "{message}", "{hint}"
    VANISHED = "vanished", _FAILURE, "the process was killed or the machine restarted"
    UNRESPONSIVE = "unresponsive", _FAILURE, "the process is running but not responding"

    # The same on Cassandra.
    OUT_OF_MEMORY = (
        "out_of_memory",
        _FAILURE,
        "ran out of memory",
        Advice("run {}, then {}", ("config", "set", "{larger_heap}"), ("start", "{node}")),
    )
    CRASHED = "crashed", _FAILURE, "crashed: {message}", Advice("see {}", ("logs", "{node}"))
    SHUT_DOWN = "shut_down", _FAILURE, "shut down by a signal or command from outside kvctl"
    KILLED_BY_OTHERS = (
        "killed_by_others",
        _FAILURE,
        "killed from outside kvctl, possibly by the system for lack of memory",
    )
    ANNOUNCED_SHUTDOWN = "announced_shutdown", _FAILURE, "announced its shutdown through gossip"
    STARTING = "starting", _FAILURE, "starting"
    NO_CQL_CONNECTION = "no_cql_connection", _FAILURE, "cannot connect over CQL"
    CQL_FAILED = "cql_failed", _FAILURE, "{message}"
    MARKED_DOWN = "marked_down", _WARNING, "marked down by {observers}"
    NO_PROXY = "no_proxy", _WARNING, "the network proxy is not running", Advice("run {}", ("up",))

    # What a responding node reports (`kvctl.health.node_problems`).
    CORRUPT = "corrupt", _WARNING, "some records are corrupt and cannot be served"
    REBUILDING = (
        "rebuilding",
        _WARNING,
        "some ranges are being rebuilt from peers and do not count toward read quorums",
    )
    FLUSH_BACKLOG = (
        "flush_backlog",
        _WARNING,
        "rejecting writes because too many memtables are waiting to be flushed",
    )
    DISK_FULL = "disk_full", _FAILURE, "rejecting writes because its disk is full"
    STORAGE_DETAIL = "storage_detail", _WARNING, "{message}"
    QUARANTINE_KEPT = (
        "quarantine_kept",
        _WARNING,
        "the corrupt SSTables cannot be replaced yet: {reason}",
    )
    CLOCK_DISPUTED = (
        "clock_disputed",
        _FAILURE,
        "clock differs from the other nodes",
        "rejecting requests until a majority agrees",
    )
    CLOCK_BEHIND = (
        "clock_behind",
        _WARNING,
        "clock is {seconds:,.1f}s behind the other nodes",
        "using their time instead",
    )
    CLOCK_AHEAD = (
        "clock_ahead",
        _WARNING,
        "clock is {seconds:,.1f}s ahead of the other nodes",
        "using their time instead",
    )

    # Other problems of a node.
    ELSEWHERE = (
        "elsewhere",
        _WARNING,
        "running in another PID namespace, such as a container or its host",
    )
    DATA_LOST = (
        "data_lost",
        _DATA_LOSS,
        "has lost data",
        Advice("run {} to restore it from lost+found", ("recover",)),
    )
    DATA_MAYBE_LOST = (
        "data_maybe_lost",
        _DATA_LOSS,
        "may have lost data",
        Advice("run {} for details", ("doctor",)),
    )
    BLOCKED = (
        "blocked",
        _FAILURE,
        "blocked by a force-removal, and serving no reads or writes",
        "{hint}",
    )
    MARKED_LOST = (
        "marked_lost",
        _WARNING,
        "marked as lost by an unfinished removal",
        Advice("run {} for the remedy", ("doctor",)),
    )
    STREAMING = "streaming", _WARNING, "{progress}"
    OTHER_VERSION = (
        "other_version",
        _WARNING,
        "still running kvctl {version}",
        Advice("run {} to switch versions", ("restart", "--all")),
    )
    FOR_TIMER_FAILED = (
        "for_timer_failed",
        _WARNING,
        "the --for timer failed: {cause}",
        Advice("run {}", ("{action}", "{node}")),
    )
    TTL_TIMER_FAILED = (
        "ttl_timer_failed",
        _WARNING,
        "the --ttl timer failed: {cause}",
        Advice("run {}", ("{action}",)),
    )

    # Problems of no single node.
    SPLIT = (
        "split",
        _FAILURE,
        "the cluster is split: the topology on {nodes} conflicts with the one on {newest}",
        Advice("run {} for the remedy", ("doctor",)),
    )
    USING_TCP = "using_tcp", _MINOR, "using TCP instead of a Unix socket for {nodes}: {reason}"
    GATEWAY_DIED = (
        "gateway_died",
        _WARNING,
        "the {gateway} has died",
        Advice("run {} to restart it", ("up",)),
    )
    GATEWAY_HUNG = (
        "gateway_hung",
        _WARNING,
        "the {gateway} is running but does not respond",
        Advice("run {} to restart it", ("doctor", "--fix")),
    )
    GATEWAY_CUT_OFF = (
        "gateway_cut_off",
        _WARNING,
        "the {gateway} is running but cannot reach any node",
        Advice("run {} to restart it", ("doctor", "--fix")),
    )
    AUTOSCALER_DIED = (
        "autoscaler_died",
        _WARNING,
        "autoscaling is enabled but the autoscaler has died",
        Advice("run {} to restart it", ("up",)),
    )
    CHECK_FAILED = "check_failed", _WARNING, "the health check failed: {message}"

    # The sentences of a recording that has no kinds.
    RECORDED_WARNING = "recorded_warning", _WARNING, "{message}", "{hint}"
    RECORDED_NOTE = "recorded_note", _MINOR, "{message}", "{hint}"

    def __call__(self, node: str = "", /, **facts: Fact) -> Problem:
        """Return a problem of this kind, with `node` as its subject if it has one."""
        return Problem(self, node, facts)


class Problem(msgspec.Struct, frozen=True, omit_defaults=True):
    """One thing that is wrong with a node or with the cluster."""

    kind: ProblemKind
    node: str = ""
    """The node that has the problem, or "" if it is not about one node."""
    facts: dict[str, Fact] = {}
    node_state: str | None = None
    """In the dashboard, the state that the node had reported, or "" if it had not responded."""

    @property
    def severity(self) -> Severity:
        return self.kind.severity

    @property
    def summary(self) -> str:
        """The clause that names the problem."""
        return self._fill(self.kind.summary)

    @property
    def remedy(self) -> Advice | None:
        if isinstance(remedy := self.kind.sequel, str):
            return None
        commands = ([*map(self._fill, words)] for words in remedy.commands)
        return Advice(remedy.wording, *commands)

    def format(self, prose: Callable[[str], str], advice: Callable[[str | Advice], str]) -> str:
        """Return the summary, followed by the remedy or the explanation.

        A fact that is text can contain a command, so `prose` adapts those of the summary. `advice`
        adapts the remedy, and the facts of an explanation, such as a node's own hint.
        """
        sequel = self.kind.sequel
        rest = self._fill(sequel, advice) if isinstance(sequel, str) else advice(self.remedy or "")
        return str(Advice.join(self._fill(self.kind.summary, prose), rest))

    def __str__(self) -> str:
        return self.format(str, str)

    def _fill(self, template: str, adapt: Callable[[str], str] = str) -> str:
        def word(fact: Fact) -> Fact:
            if isinstance(fact, tuple):
                return summarize_list(fact)
            return adapt(fact) if isinstance(fact, str) else fact

        words = {name: word(fact) for name, fact in self.facts.items()}
        return template.format(node=self.node, **words)


def in_display_order(problems: Iterable[Problem]) -> tuple[Problem, ...]:
    kinds = list(ProblemKind)
    return tuple(sorted(problems, key=lambda problem: kinds.index(problem.kind)))


def with_subject(subject: str, text: str) -> str:
    """Put the names of some nodes, if there are any, in front of a text about their problems."""
    return f"{subject}: {text}" if subject else text
