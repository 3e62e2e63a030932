"""The features that an engine can support, and the error for a missing one."""

from enum import Enum
from typing import NamedTuple

from kvctl_node.advice import Words, command_line
from kvctl_node.errors import InvalidRequestError


class UnsupportedError(InvalidRequestError):
    """The cluster's engine lacks a role or capability that the command needs (exit code 2)."""


def describe_usage(usage: str | Words) -> str:
    """Return the name of what needs a capability, in backticks if it is a command."""
    return usage if isinstance(usage, str) else f"`{command_line(usage)}`"


class Capability(Enum):
    """A feature that needs no role, usually an option whose value the engine receives."""

    def __init__(self, feature: str) -> None:
        self.feature = feature
        """The words that complete "X does not support ..."."""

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

    KEYSPACES = "keyspaces"
    DASHBOARD = "the dashboard"
    ROLLING_RESTART = "rolling restarts"
    TIMED_ACTIONS = "undoing actions automatically"
    CAPACITIES = "node capacities"
    LINK_DELAY = "delaying messages"
    MESSAGE_FAULTS = "faults on individual messages"
    HOST_FAULTS = "clock and disk faults"

    BUILTIN = "the features of the built-in engine"
    """kvctl's own node protocol and files, through `BuiltinEngine` and `Client`."""


class BuiltinOnly(NamedTuple):
    """A need for `Capability.BUILTIN`, with the name of the feature for the error message."""

    feature: str
