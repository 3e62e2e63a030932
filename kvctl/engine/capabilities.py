"""The features that an engine can support, and the error for a missing one."""

from enum import Enum

from kvctl_node.advice import Words, command_line
from kvctl_node.errors import InvalidRequestError


class UnsupportedError(InvalidRequestError):
    """The cluster's engine lacks a capability that the command needs (exit code 2)."""


def describe_usage(usage: str | Words) -> str:
    """Return the name of what needs a capability, in backticks if it is a command."""
    return usage if isinstance(usage, str) else f"`{command_line(usage)}`"


class Capability(Enum):
    """A feature that a command or option needs. The value completes "X does not support ...".

    Each member's docstring lists the `Engine` members that the capability requires. Some
    capabilities require none: they enable command options, whose values the engine receives as
    arguments.
    """

    KEY_VALUE = "reading and writing keys"
    """`connect`."""
    SIBLINGS = "siblings and causal contexts"
    EXPIRY = "expiring values"
    REVISIONS = "revisions"
    DATA_TYPES = "counters and sets"
    QUORUM_MODES = "quorum modes"
    READ_REPAIR_MODES = "read repair modes"
    STALE_READS = "stale reads as a last resort"
    PARTIAL_SCANS = "partial scans"
    LOAD = "bulk loading"
    BENCH = "benchmarks"

    STATUS = "health checks"
    """`status`."""
    RING = "ring inspection"
    """`ring`."""
    COPIES = "reading each node's own records"
    """`inspect`."""
    KEYSPACES = "keyspaces"
    """`inspect_keyspace`."""
    GOSSIP = "gossip inspection"
    """`gossip`."""
    WAIT = "waiting for conditions"
    """`wait`."""
    LOGS = "node logs"
    """`logs`."""
    EVENTS = "node events"
    """`events`, and with `REPAIR` also `begin_comparison` and `begin_repair`."""
    DASHBOARD = "the dashboard"
    """`survey`, unless the engine has `EVENTS` and speaks kvctl's own node protocol."""

    CLUSTER_CONTROL = "starting and stopping the cluster"
    """`up` and `down`."""
    NODE_CONTROL = "starting and stopping nodes"
    """`start`, `stop`, `restart`, `kill`, `pause`, `resume`, `wipe` and `running_nodes`."""
    ROLLING_RESTART = "rolling restarts"
    TIMED_ACTIONS = "undoing actions automatically"
    MEMBERSHIP = "membership changes"
    """`members`."""
    CAPACITIES = "node capacities"
    EXEC = "running programs against the cluster"
    """`environment`."""
    NODETOOL = "nodetool"
    """`nodetool_command`."""
    SETTINGS = "viewing and changing settings"
    """`settings` and `change_settings`."""

    NETWORK_FAULTS = "network faults"
    """`inject_fault`, `faults` and `heal`."""
    LINK_DELAY = "delaying messages"
    MESSAGE_FAULTS = "faults on individual messages"
    HOST_FAULTS = "clock and disk faults"
    HIDDEN_FAULTS = "hidden faults"
    """`FaultOptions.hidden` and `reveal_faults`."""

    HINTS = "hint inspection"
    """`hints`."""
    STORAGE = "on-demand flushes and compactions"
    """`flush` and `compact`."""
    SALVAGE = "salvaging corrupt SSTables"
    """`salvage`."""
    HINT_CONTROL = "controlling hint delivery"
    """`hold_hints` and `deliver_hints`."""
    REPAIR = "anti-entropy repair"
    """`compare` and `repair`."""

    # These use kvctl's own node protocol and files, through `BuiltinEngine` and `Client`.
    EXPLAIN = "explanations and dry runs"
    TRACING = "request traces"
    KEY_HISTORY = "key histories"
    QUORUM_SETTINGS = "changing the default quorums"
    """`set_quorum`."""
    METRICS = "metrics"
    BACKUP = "backups"
    GATEWAY = "gateways"
    AUTOSCALE = "autoscaling"
    SLOW_MOTION = "slow motion"
