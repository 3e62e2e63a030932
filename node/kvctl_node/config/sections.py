"""The sections of the cluster configuration, with their defaults and validation rules."""

from enum import IntEnum

import msgspec

from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import ConfigError

FRAME_BYTES_MAX = 64 * 1024 * 1024
"""Hard limit on the size of a frame, regardless of `limits.frame_bytes_max`."""
PARTITION_SIDES_MAX = 16
"""Maximum number of sides of a network partition whose full-size records can be merged later."""
PARTITION_SIDES_MIN = 3
"""A configuration is rejected if a frame cannot hold the merged records of this many sides."""
C_INT_MAX = 2**31 - 1
"""Maximum value of a ZeroMQ socket option."""
LINK_SILENCE_FACTOR = 3
"""A link's TCP user timeout, as a multiple of `timing.link_dead_after_ms`."""
BLOOM_BITS_MAX = 1024
_INTEGER_MAX = 2**63 - 1


class QuorumMode(IntEnum):
    """Which nodes count toward R and W."""

    DEFAULT = 0
    """In a request, use the cluster's configured mode."""
    STRICT = 1
    """Only the N primary replicas count, so the minority side of a partition is unavailable."""
    SLOPPY = 2
    """The first N healthy nodes clockwise count, and fallback nodes store hints."""

    @classmethod
    def parse(cls, text: str) -> QuorumMode:
        """Parse `strict` or `sloppy`. Raises `ConfigError` for any other value."""
        if text not in ("strict", "sloppy"):
            raise ConfigError(f"mode must be strict or sloppy, not {text!r}")
        return cls[text.upper()]


def _check_minimum(section: str, config: msgspec.Struct, minimum: int, *names: str) -> None:
    """Raise `ConfigError` if any of the named fields is less than `minimum`."""
    for name in names:
        if getattr(config, name) < minimum:
            raise ConfigError(f"{section}.{name} must be at least {minimum}")


def _check_maximum(section: str, config: msgspec.Struct, maximum: int, *names: str) -> None:
    """Raise `ConfigError` if any of the named fields is greater than `maximum`."""
    for name in names:
        if getattr(config, name) > maximum:
            raise ConfigError(f"{section}.{name} must be at most {maximum}")


def check_integers(section: str, config: msgspec.Struct) -> None:
    """Raise `ConfigError` if a field exceeds the 64-bit integers of SQLite and MessagePack."""
    for name, value in msgspec.structs.asdict(config).items():
        if isinstance(value, int):
            _check_maximum(section, config, _INTEGER_MAX, name)
            _check_minimum(section, config, -_INTEGER_MAX, name)


class QuorumConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The replication factor (N) and the read and write quorums (R and W, each from 1 to N)."""

    n: int = 3
    """Replication factor: the number of replicas of each key, across all data centers."""
    r: int = 2
    """Read quorum: the number of replica responses that a read waits for."""
    w: int = 2
    """Write quorum: the number of replica acknowledgments that a write waits for."""
    mode: str = "sloppy"
    """`sloppy`: fallback nodes count toward W, and toward R if they have the key, when too few
    primary replicas are available. `strict`: only primary replicas count."""

    def validate(self) -> None:
        """Raise `ConfigError` unless R and W are between 1 and N and the mode is valid."""
        if self.n < 1:
            raise ConfigError(f"N must be at least 1, not {self.n}")
        for letter, value in (("R", self.r), ("W", self.w)):
            if not 1 <= value <= self.n:
                raise ConfigError(
                    f"{letter} must be between 1 and N={self.n}, not {value}",
                    hint=f"set {letter.lower()} between 1 and {self.n}, or increase the "
                    "replication factor",
                )
        QuorumMode.parse(self.mode)


def permits_stale_read(quorum: QuorumConfig, level: str, r: int = 0, mode: int = 0) -> bool:
    """Return whether `allow_stale` applies to a get with these wire values of R and the mode.

    The get must be sloppy, and wait for more than one replica but not for all. `quorum` and `level`
    are the cluster's defaults.
    """
    if (mode or QuorumMode.parse(quorum.mode)) != QuorumMode.SLOPPY:
        return False
    r = r or ConsistencyLevel.parse(level)
    if r == ConsistencyLevel.QUORUM:
        r = quorum.r
    return r < 0 or 1 < r < quorum.n  # The other levels read only one data center.


def default_durability(*, ephemeral: bool = False) -> str:
    """Return the durability of a cluster whose creator did not choose one."""
    return "os" if ephemeral else "fsync"


class StorageConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Durability and tuning of the storage engine."""

    durability: str = ""
    """`fsync`: acknowledged writes survive a power failure, at the cost of one disk sync per group
    commit. `os`: they survive only a process crash (`kill -9`). If unset, it is `os` for a
    temporary or ephemeral cluster, and `fsync` for any other."""
    memtable_bytes: int = 16 * 1024 * 1024
    """Size at which a memtable is frozen and flushed to an SSTable. Measured as memory use
    including overhead, not as payload size."""
    frozen_memtables_max: int = 4
    """Maximum number of memtables waiting to be flushed. At this limit, the node rejects writes."""
    compaction_fanout: int = 8
    """Minimum number of similarly sized SSTables that a compaction merges. A higher value rewrites
    records less often, but reads check more Bloom filters."""
    bloom_bits_per_key: int = 24
    """Bloom filter size in bits per key. 24 bits give a false positive rate of at most 0.16%. False
    positives slow down writes, because a new key that might be in an SSTable cannot be batched with
    other puts."""
    disk_reserve_bytes: int = 32 * 1024 * 1024
    """Minimum free disk space. Below it, the node rejects writes but continues to serve reads."""
    database_bytes_max: int = 0
    """Maximum size of the commit log database, or 0 for no limit. Mainly useful for simulating a
    full disk."""

    def validate(self) -> None:
        """Raise `ConfigError` if a value is out of range."""
        if self.durability not in ("", "os", "fsync"):
            raise ConfigError(f"durability must be os or fsync, not {self.durability!r}")
        _check_minimum("storage", self, 4096, "memtable_bytes")
        _check_minimum("storage", self, 2, "compaction_fanout")
        _check_minimum("storage", self, 1, "frozen_memtables_max", "bloom_bits_per_key")
        _check_minimum("storage", self, 0, "disk_reserve_bytes", "database_bytes_max")
        _check_maximum("storage", self, BLOOM_BITS_MAX, "bloom_bits_per_key")


RECORD_OVERHEAD_BYTES = 64 * 1024
"""Upper bound on the size of the vector clock in a record with one value."""


class LimitsConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Upper bounds on sizes, queues and rates."""

    key_bytes_max: int = 1024
    """Maximum key size, in UTF-8 bytes."""
    value_bytes_max: int = 1024 * 1024
    """Maximum value size."""
    siblings_max: int = 64
    """Maximum number of siblings per key. A blind put that would exceed it fails with
    `overloaded`."""
    requests_in_flight_max: int = 4096
    """Maximum number of client requests that a node coordinates concurrently. Additional requests
    fail with `overloaded`."""
    frame_bytes_max: int = 8 * 1024 * 1024
    """Maximum size of a frame that batches several messages. A single message can be larger, up to
    64 MiB."""
    frames_queued_max: int = 1000
    """High-water mark of each socket, in frames. Peer messages above it are dropped and counted."""
    clock_entries: int = 20
    """Vector clocks with more entries than this are pruned, oldest entries first, when it is safe
    to do so."""
    hints_bytes_max: int = 256 * 1024 * 1024
    """Maximum total size of the hints that a node stores. At this limit, the node rejects fallback
    writes with `overloaded`. Hints for other data centers can use half of this space."""
    handoff_in_flight_max: int = 256
    """Maximum number of unacknowledged hints in flight to each target node."""
    handoff_per_s: int = 4000
    """Maximum number of hints delivered per second to each target node, to avoid overloading a node
    that has just recovered."""
    writes_told_per_s: int = 16
    """Maximum number of per-write events that a node records per second, after an initial burst. In
    clusters of more than three nodes, the nodes share a total of three times this rate. 0 records
    every write, at a cost of about 30 microseconds each. Writes under the prefix of a running
    `kvctl watch` are always recorded."""
    recent_requests_max: int = 32
    """Number of request IDs retained per key to make retries idempotent."""

    @property
    def record_bytes_max(self) -> int:
        """Maximum size to which a put may grow a record by adding siblings.

        Each side of a network partition can reach this limit separately. The merged record may be
        larger, and cannot be rejected.
        """
        return max(self.frame_bytes_max // 3, self.value_bytes_max + RECORD_OVERHEAD_BYTES)

    @property
    def message_bytes_max(self) -> int:
        """Size of the largest frame that a socket accepts. A larger frame closes the connection.

        A record is always sent in one message, even if merging has made it exceed
        `record_bytes_max`.
        """
        merged_bytes = PARTITION_SIDES_MAX * self.record_bytes_max + RECORD_OVERHEAD_BYTES
        return min(max(self.frame_bytes_max, merged_bytes), FRAME_BYTES_MAX)

    def validate(self, quorum_n: int) -> None:
        """Raise `ConfigError` if a limit is too low or too high for the protocol to work."""
        may_be_zero = "writes_told_per_s"
        _check_minimum("limits", self, 0, may_be_zero)
        _check_minimum(
            "limits", self, 1, *(name for name in self.__struct_fields__ if name != may_be_zero)
        )
        _check_maximum("limits", self, C_INT_MAX, "frames_queued_max")
        if PARTITION_SIDES_MIN * self.record_bytes_max + RECORD_OVERHEAD_BYTES > FRAME_BYTES_MAX:
            raise ConfigError(
                "limits.value_bytes_max or limits.frame_bytes_max is too large: "
                f"{PARTITION_SIDES_MIN} "
                f"siblings of {self.record_bytes_max} bytes must fit in a frame of "
                f"{FRAME_BYTES_MAX} bytes",
                hint="limit values to 20 MiB and frames to 63 MiB",
            )
        if self.frame_bytes_max < 2 * self.value_bytes_max:
            raise ConfigError(
                "limits.frame_bytes_max must be at least twice limits.value_bytes_max",
                hint=f"also set `limits.frame_bytes_max = {2 * self.value_bytes_max}`",
            )
        minimum = 2 * quorum_n + 4
        if self.clock_entries < minimum:
            raise ConfigError(
                f"limits.clock_entries must be at least 2N+4 = {minimum}, not {self.clock_entries}",
                hint="increase limits.clock_entries so that vector clock entries still in use are "
                "not pruned",
            )


class TimingConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Intervals and timeouts. If you shorten them for a demo, keep their ratios the same."""

    gossip_interval_ms: int = 1000
    """How often each node increments its heartbeat, gossips and probes its peers."""
    suspect_after_ms: int = 4000
    """A node is suspected when no new heartbeat from it has arrived, directly or through gossip,
    for this long. Clusters of more than ten nodes wait longer."""
    link_dead_after_ms: int = 2500
    """A link is considered dead when a probe goes unanswered for this long. A closed connection
    marks the link dead immediately."""
    replica_timeout_ms: int = 2000
    """Maximum time that a coordinator waits for replica responses. The client's deadline applies if
    it is earlier."""
    retry_window_ms: int = 120_000
    """Minimum time that request IDs are retained. Clients never retry a request after this
    window."""
    handoff_interval_ms: int = 1000
    """How often a node tries to deliver pending hints. Delivery also starts as soon as the target
    node becomes reachable."""
    hint_ttl_ms: int = 3 * 60 * 60 * 1000
    """Hints that did not count toward W expire after this long. Anti-entropy repair then delivers
    the missed writes."""
    clock_skew_ms: int = 500
    """Maximum tolerated clock skew. A node whose clock is off by more than half of this value uses
    the time of the majority of nodes instead."""
    gossip_fanout: int = 1
    """The number of random live peers that each node gossips with in each round. More peers spread
    heartbeats faster, and use more CPU."""

    @property
    def message_lifetime_s(self) -> float:
        """How long a record that was already read or sent can still arrive.

        This allows one replica timeout for a coordinator to collect responses, another for its
        resulting message to be delivered, and clock skew for both.
        """
        return (2 * self.replica_timeout_ms + 2 * self.clock_skew_ms) / 1000

    def is_over(self, deadline_ms: int, now_ms: int) -> bool:
        """Return whether a deadline set by another node has passed, allowing for clock skew."""
        return deadline_ms + self.clock_skew_ms < now_ms

    def validate(self) -> None:
        """Raise `ConfigError` if the intervals are out of range or inconsistent."""
        timers = ("gossip_interval_ms", "replica_timeout_ms", "retry_window_ms")
        _check_minimum("timing", self, 1, *timers, "gossip_fanout")
        _check_maximum("timing", self, C_INT_MAX // LINK_SILENCE_FACTOR, "link_dead_after_ms")
        if self.link_dead_after_ms < 2 * self.gossip_interval_ms:
            raise ConfigError(
                "timing.link_dead_after_ms must be at least twice timing.gossip_interval_ms"
            )
        if self.suspect_after_ms < self.link_dead_after_ms + self.gossip_interval_ms:
            raise ConfigError(
                "timing.suspect_after_ms must be at least timing.link_dead_after_ms plus "
                "timing.gossip_interval_ms",
                hint="increase timing.suspect_after_ms so that a node has time to answer a "
                "liveness check before its peers suspect that it is down",
            )


class RepairConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Anti-entropy repair with Merkle trees, and tombstone garbage collection."""

    compare_interval_ms: int = 60_000
    """How often each pair of nodes compares Merkle trees in the background. 0 disables background
    repair."""
    recheck_pause_ms: int = 5_000
    """Background repair fixes a difference only if it is still present when rechecked after this
    delay."""
    keys_per_s: int = 20_000
    """Maximum number of keys per second that a node reads, lists and exchanges for repair. Each key
    takes on the order of ten microseconds."""
    bytes_per_s: int = 16 * 1024 * 1024
    """Maximum number of bytes per second that a node exchanges for repair."""
    rebuild_interval_ms: int = 6 * 60 * 60 * 1000
    """How often a node rebuilds its Merkle tree, which reads every record and verifies its
    checksum."""
    reap_grace_ms: int = 24 * 60 * 60 * 1000
    """Minimum age of a tombstone before it can be garbage-collected. Must be greater than
    `timing.hint_ttl_ms` plus `timing.retry_window_ms`."""
    reap_interval_ms: int = 10 * 60 * 1000
    """How often a node runs tombstone garbage collection. If `reap_grace_ms` is shorter, it is used
    instead. 0 disables garbage collection."""

    def validate(self, timing: TimingConfig) -> None:
        """Raise `ConfigError` if a value is out of range or inconsistent with `timing`."""
        _check_minimum("repair", self, 1, "keys_per_s", "bytes_per_s", "rebuild_interval_ms")
        _check_minimum("repair", self, 0, "compare_interval_ms", "reap_interval_ms")
        if self.recheck_pause_ms <= timing.replica_timeout_ms:
            raise ConfigError(
                "repair.recheck_pause_ms must be greater than timing.replica_timeout_ms",
                hint="increase repair.recheck_pause_ms so that repair does not mistake in-flight "
                "writes for inconsistencies",
            )
        if self.reap_grace_ms <= timing.hint_ttl_ms + timing.retry_window_ms:
            raise ConfigError(
                "repair.reap_grace_ms must be greater than timing.hint_ttl_ms plus "
                "timing.retry_window_ms",
                hint="increase repair.reap_grace_ms so that a late hint cannot resurrect deleted "
                "data",
            )


class TracingConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """OpenTelemetry tracing. Each node writes its spans to `traces.jsonl` in its directory."""

    one_in: int = 0
    """Sampling rate: one in this many requests is traced. 0 disables tracing."""

    def validate(self) -> None:
        """Raise `ConfigError` if the sampling rate is negative."""
        _check_minimum("tracing", self, 0, "one_in")


class AutoscaleConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The scaling policy of `kvctl autoscale`. Nodes do not use these settings."""

    enabled: bool = False
    """Whether the autoscaler runs."""
    min: int = 3
    """Minimum number of nodes."""
    max: int = 8
    """Maximum number of nodes."""
    high: int = 80
    """Scale-up threshold, as a percentage of cluster capacity. A node is added when load stays
    above it for one minute."""
    low: int = 40
    """Scale-down threshold, as a percentage of cluster capacity. A previously added node is removed
    when load stays below it for five minutes."""
    ops_per_s: int = 5000
    """Client requests per second that a node with capacity 1 can handle."""
    disk_bytes: int = 0
    """Maximum data size per node, or 0 for no limit."""
    dry_run: bool = False
    """Whether to report scaling decisions without carrying them out."""
    speedup: int = 1
    """Factor that shortens every delay, up to 100."""
    host_cpu_max: int = 90
    """Host CPU percentage that blocks scaling, or 0 for no limit."""

    def validate(self) -> None:
        """Raise `ConfigError` if a value is out of range or the thresholds could cause flapping."""
        _check_minimum("autoscale", self, 1, "min", "ops_per_s", "speedup")
        _check_minimum("autoscale", self, 0, "disk_bytes", "host_cpu_max")
        _check_maximum("autoscale", self, 100, "speedup", "host_cpu_max")
        if self.max < self.min:
            raise ConfigError(
                f"autoscale.max must be at least autoscale.min={self.min}, not {self.max}"
            )
        if not 0 < self.low < self.high <= 100:
            thresholds = f"{self.low} and {self.high}"
            raise ConfigError(
                "autoscale.low and autoscale.high must be percentages with 0 < low < high <= "
                f"100, not {thresholds}"
            )
        if self.low * (self.min + 1) >= self.high * self.min:
            raise ConfigError(
                f"autoscale.low={self.low} and autoscale.high={self.high} are so close that the "
                f"cluster could flap: scaling down from {self.min + 1} nodes at {self.low}% load "
                f"raises the load on the remaining {self.min} to "
                f"{self.low * (self.min + 1) / self.min:.0f}%",
                hint="decrease autoscale.low or increase autoscale.high",
            )
