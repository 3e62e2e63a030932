"""JSON documents for `kvctl config`.

On the built-in engine, `kvctl config show` prints `kvctl_node.config.ClusterConfig`.
"""

from typing import Any

from msgspec import UNSET, UnsetType

from kvctl.schemas.base import Document
from kvctl_node.config import QuorumConfig


class ConfigCheckDocument(Document):
    """The output of `kvctl config check` for a valid configuration file."""

    file: str
    valid: bool
    """Always true. An invalid file produces an error instead."""
    nodes: list[str]
    quorum: QuorumConfig


class QuorumChange(Document):
    """The output of `kvctl config set`."""

    quorum: QuorumConfig
    """Quorum settings after the change."""
    confirmed: tuple[str, ...]
    """Nodes that have applied the new quorum settings."""
    unconfirmed: tuple[str, ...]
    """Nodes that will apply the new quorum settings when they next start."""
    at_start: dict[str, Any] | UnsetType = UNSET
    """New values of the changed settings that take effect only when a node restarts."""
    allow_stale: bool | UnsetType = UNSET
    """The new value of `allow_stale`, if the command set it."""


class ServerSettingsDocument(Document):
    """The output of `kvctl config show` for a Cassandra cluster."""

    settings: dict[str, Any]
    """Values of the settings that you or kvctl have set, by name."""


class SettingDocument(Document):
    """The output of `kvctl config get`, one line per setting."""

    name: str
    value: Any


class GuaranteeDocument(Document):
    """A guarantee, and whether the configuration provides it."""

    name: str
    holds: bool
    """Whether the guarantee holds unconditionally."""
    text: str
    """Explanation of the guarantee under this configuration."""
    condition: str = ""
    """The condition under which it holds otherwise, or "" if there is none."""


class LevelDocument(Document):
    """The behavior of one consistency level in a cluster with multiple data centers."""

    level: str
    """`local`, `quorum` or `each`."""
    is_default: bool
    """Whether this is the cluster's default consistency level."""
    waits_for: str
    """The replicas that reads and writes wait for."""
    sees: str
    """The writes that a read is guaranteed to see."""
    dark: str
    """The behavior during a data center outage."""


class WriteWaitDocument(Document):
    """The replicas that one kind of write waits for."""

    kind: str
    """`without_read` for a write with `--context` or `--blind`, `overwrite` for a plain put or
    delete, or `update` for an update of a counter or a set."""
    acks: int
    """Number of replicas that must store the write (W)."""
    reads: int
    """Number of replicas whose versions the write reads (R, or 0)."""
    waits_for: int
    """Number of replicas that the write waits for when all of them are reachable."""
    failures_tolerated: int
    """Number of a key's replicas that can fail before the write fails or needs a fallback node."""


class ExplainDocument(Document, kw_only=True):
    """The output of `kvctl config explain`."""

    n: int
    """Replication factor."""
    r: int
    """Read quorum."""
    w: int
    """Write quorum."""
    mode: str
    """Quorum mode: `sloppy` or `strict`."""
    durability: str
    """`os` if acknowledged writes survive a process crash, or `fsync` if they also survive a power
    failure."""
    allow_stale: bool | UnsetType = UNSET
    """True if a get without a read quorum falls back on a stale read. Absent otherwise."""
    read_failures_tolerated: int
    """Number of a key's replicas that can fail without losing the read quorum (N - R)."""
    write_failures_tolerated: int
    """Number of a key's replicas that can fail before a plain write fails or needs a fallback node:
    N minus the larger of R and W in strict mode, and N - W in sloppy mode."""
    writes: list[WriteWaitDocument]
    """The replicas that each kind of write waits for."""
    guarantees: list[GuaranteeDocument]
    levels: list[LevelDocument] | UnsetType = UNSET
    """The behavior of each consistency level. Omitted without named data centers."""
