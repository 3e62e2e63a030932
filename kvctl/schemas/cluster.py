"""JSON documents for cluster and node status, gossip, ring ownership and lifecycle commands."""

from typing import Annotated, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType, convert
from msgspec.structs import replace

from kvctl.schemas.base import Document
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import PlanAnswer, ShareChange
from kvctl_node.protocol.status import MemberBelief, StreamingStatus

NodeState = Annotated[str, Meta(pattern="^(up|unresponsive|paused|stopped|dead|joining|leaving)$")]
LivenessState = Annotated[str, Meta(pattern="^(up|suspect|down|left)$")]


class Placement(msgspec.Struct, frozen=True, kw_only=True):
    """A node's configured address and placement."""

    endpoint: str
    """Address that clients connect to, as `tcp://HOST:PORT`."""
    zone: str
    """Failure domain, such as a rack. If empty, the node is in a zone of its own."""
    capacity: float
    """Relative weight, which determines the node's share of the ring."""
    dc: str = ""
    """Data center name. Omitted without named data centers."""


class NodeDocument(Placement, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The status of one node. A count is null if the node did not respond or cannot report it."""

    id: str
    """The node's name."""
    node: str
    """The node's name."""
    state: NodeState
    """`up`, `joining` (bootstrapping), `leaving` (decommissioning), `unresponsive` (running but not
    responding), `paused`, `stopped` (shut down on request) or `dead` (should be running but is
    not)."""
    pid: int | None
    """Process ID, or null if the node is not running or kvctl did not start it."""
    share: float
    """Fraction of all virtual nodes that this node owns, from 0 to 1."""
    keys: int | None
    """Estimated number of keys that the node stores."""
    hints: int | None
    """Number of pending hints that the node stores for other nodes."""
    conflicts: int | None
    """Number of keys on the node that have siblings."""
    reason: str = ""
    """Description of the node's problem. Omitted if there is none."""
    transport: str = ""
    """How this command reached a built-in node: `unix` (a Unix socket) or `tcp`. Omitted if the
    node did not respond."""
    pace: str = ""
    """`late` (two round trips may exceed the replica timeout) or `too late` (one may), if most of
    the node's peers measure that or it reports slow commits. Omitted otherwise, and if unknown."""
    round_trip_ms: int | None = None
    """The node's typical round trip, or the duration of its commits. Present only with `pace`."""


class LateLinkDocument(Document):
    """A link on which a node finds its peer late, although neither is late for most nodes."""

    nodes: tuple[str, str]
    round_trip_ms: int
    """The longer of the round trips that the two nodes measure."""


class UnavailableKeyspace(Document, kw_only=True):
    """A Cassandra keyspace in which some keys cannot be read or written at QUORUM."""

    keyspace: str
    replication_factor: int
    """Number of replicas of each key, across all data centers."""
    no_quorum: float
    """Fraction of the ring, from 0 to 1, in which less than a majority of replicas is reachable."""
    no_replica: float
    """Fraction of the ring in which no replica is reachable, so that even requests at ONE fail."""
    unreachable: tuple[str, ...]
    """The unreachable replicas of those token ranges. Empty if the cluster has too few nodes for
    the replication factor."""
    confirmed: bool = True
    """False if the keyspace may have its quorums after all, because kvctl can neither query those
    replicas nor read what the other nodes know about them."""


class AvailabilityDocument(Document):
    """What clients can do, predicted from node reports."""

    readable: float
    """Share of the token ranges with a read quorum, on any side of a partition."""
    writable: float
    """The same for writes."""
    problems: tuple[str, ...]
    """Why `--check-quorum` fails. Empty if it passes."""
    caveats: tuple[str, ...] = ()
    """Why the shares are only upper bounds: what is slow, lossy or cut off from clients."""


class FailedAttemptsDocument(Document):
    """The attempts that have failed on the responding nodes in the last 30 seconds.

    A client may have retried such an attempt on another node, and succeeded.
    """

    count: int
    """Number of attempts that were rejected, or whose outcome is unknown."""
    causes: dict[str, int]
    """Number of attempts for each cause, such as `replica timeout`, starting with the most."""
    latest_ms_ago: int
    """Milliseconds since the latest of them."""


class StatusDocument(Document, kw_only=True):
    """The output of `kvctl status`."""

    cluster: str
    quorum: QuorumConfig
    epoch: int | None
    """Topology epoch, which increases with each step of a membership change. Null on Cassandra."""
    nodes: tuple[NodeDocument, ...]
    faults: tuple[str, ...] = ()
    """IDs of the active injected faults."""
    missing: tuple[str, ...] = ()
    """Sidecar processes (`gateway`, `http-gateway`, `autoscale`) that should be running but are
    not."""
    failing: tuple[str, ...] = ()
    """Gateways (`gateway`, `http-gateway`) that are running but cannot serve requests. Only the
    `kvctl status` command probes them, and only while every node is up."""
    linearizable: tuple[str, ...] = ()
    """Prefixes of the linearizable keys. An empty prefix matches every key."""
    keyspace: str | UnsetType = UNSET
    """The keyspace that `quorum` and each node's `share` describe. Present only on Cassandra."""
    unavailable: tuple[UnavailableKeyspace, ...] | UnsetType = UNSET
    """All non-system keyspaces that are partly or entirely unavailable. During a network partition,
    this describes the largest side. Present only on Cassandra."""
    level: str | UnsetType = UNSET
    """Default consistency level. `local` and `each` wait for majorities of data centers instead of
    the R and W in `quorum`. Present only in `kvctl status`, if there are named data centers."""
    split: str | UnsetType = UNSET
    """Which nodes have conflicting topologies. Present only if their responses prove a split."""
    slow_motion: bool | UnsetType = UNSET
    """Present, and true, only while a dashboard keeps any responding node in slow motion."""
    late_links: tuple[LateLinkDocument, ...] | UnsetType = UNSET
    """The late links between nodes that have no `pace`. Present only if there are any."""
    availability: AvailabilityDocument | UnsetType = UNSET
    """Present only for an impaired built-in cluster whose ring is known."""
    unreachable_links: tuple[tuple[str, str], ...] | UnsetType = UNSET
    """The `[sender, receiver]` pairs of responding nodes whose probes fail, or that a visible fault
    cuts. Present only if there are any."""
    failed_attempts: FailedAttemptsDocument | UnsetType = UNSET
    """Present only if there were any."""
    problems: tuple[str, ...] = ()
    """Why `--check` fails. Empty if it passes."""


class BeliefDocument(Document, kw_only=True):
    """One node's view of a member. A member that has left has only `state` and `generation`."""

    state: LivenessState
    """Failure detector state: `up`, `suspect`, `down` or `left`."""
    generation: int
    """Number of times that the member is known to have started."""
    heartbeat: int | UnsetType = UNSET
    """Latest heartbeat counter received from the member, directly or through gossip."""
    age_ms: int | UnsetType = UNSET
    """Milliseconds since the member's heartbeat last advanced."""
    phi: float | UnsetType = UNSET
    """Phi accrual suspicion level. A higher value means the member is more likely to be down."""
    uuid: str | UnsetType = UNSET
    """Unique ID of the member's disk."""
    observers: tuple[str, ...] | UnsetType = UNSET
    """Nodes that report the member as unresponsive."""
    via: str | UnsetType = UNSET
    """Third node that relayed `heartbeat`, or "" if the heartbeat came from the member itself."""
    pace: str | UnsetType = UNSET
    """`late` or `too late`. Present only if the member is reachable but responds that slowly, which
    can also be due to the viewing node's own links or disk."""
    round_trip_ms: int | UnsetType | None = UNSET
    """The member's typical round trip, or the duration of its commits. Present only with `pace`."""

    @classmethod
    def from_liveness(cls, belief: MemberBelief | BeliefDocument) -> BeliefDocument:
        if isinstance(belief, BeliefDocument):
            return belief
        if belief.state == "left":
            return cls(state="left", generation=belief.generation)
        document = convert(belief, cls, from_attributes=True)
        return document if belief.pace else replace(document, pace=UNSET, round_trip_ms=UNSET)


class GossipDocument(Document):
    """The output of `kvctl gossip`."""

    views: dict[str, dict[str, BeliefDocument]]
    """Each responding node's view of the cluster, keyed by that node and then by member."""


class OwnerDocument(Document):
    """One node's share of the ring."""

    node: str
    replicas: int
    """Number of token ranges that the node replicates (its virtual nodes)."""
    primaries: int
    """Number of token ranges for which the node is the first replica in its data center."""
    share: float
    """Fraction of all virtual nodes that this node owns, from 0 to 1."""
    target: float
    """The node's ideal share, given its capacity and the placement constraints."""
    dc: str | UnsetType = UNSET
    """Data center name. Omitted without named data centers."""


class RingDocument(Document):
    """The output of `kvctl ring`."""

    epoch: int | None
    """Topology epoch, which increases with each step of a membership change. Null on Cassandra."""
    hash: str
    """Hexadecimal hash that identifies this version of the ring."""
    partitions: int
    """Number of token ranges in the ring."""
    owners: list[OwnerDocument]
    keyspace: str | UnsetType = UNSET
    """The keyspace whose replicas are counted. Present only on Cassandra."""


Scheme = Literal["modulo", "ring", "kvctl", "ideal"]


class SchemeDocument(Document):
    """The balance of one partitioning scheme, and the data that it moves when a node joins."""

    scheme: Scheme
    tokens: int | None
    """For `ring`, the number of random tokens of a node of average capacity."""
    fullest: float
    """The highest ratio of a node's data to its fair share, which follows from its capacity."""
    emptiest: float
    """The lowest such ratio."""
    moved: float
    """Share of all key copies that the join streams to another node, from 0 to 1."""
    loads: tuple[float, ...]
    """Each node's ratio of data to its fair share, from the fullest to the emptiest."""


class RingComparisonDocument(Document, kw_only=True):
    """The output of `kvctl ring --compare`."""

    nodes: int
    """Number of nodes before the join."""
    n: int
    """Replication factor before the join."""
    n_after: int
    """Replication factor after the join, which is higher in a small cluster."""
    dc: str | None
    """The data center that the node joins. Null without named data centers."""
    schemes: tuple[SchemeDocument, ...]


class SlotDocument(Document):
    """A primary replica and the node that would handle its requests."""

    primary: str
    node: str | None
    """The primary replica itself if it is reachable, otherwise its fallback node. Null if no
    fallback node is available."""


class RangeMoveDocument(Document):
    """The two replica sets of a moving token range. A write needs a quorum in each."""

    old: list[str]
    """The replicas before the change."""
    new: list[str]
    """The replicas after the change."""


class PlaceDocument(Document, kw_only=True):
    """The output of `kvctl where`, one line per key."""

    key: str
    partition: int
    """Index of the key's token range."""
    primaries: list[str]
    """The key's primary replicas, in preference list order."""
    fallbacks: list[str]
    """The key's fallback nodes, in the order in which they would be used."""
    dcs: dict[str, list[str]] | UnsetType = UNSET
    """The key's primary replicas, grouped by data center. Omitted if the cluster has no named data
    centers."""
    without: list[str] | UnsetType = UNSET
    """Nodes assumed to be unreachable. Present only with `--without`."""
    slots: list[SlotDocument] | UnsetType = UNSET
    """The node that would serve in place of each primary replica. Present only with `--without`."""
    token: str | UnsetType = UNSET
    """The key's token as a decimal string. Present only on Cassandra."""
    keyspace: str | UnsetType = UNSET
    """The keyspace whose replicas are listed. Present only on Cassandra."""
    moving: RangeMoveDocument | UnsetType = UNSET
    """Present only on the built-in engine, while a membership change moves the key's range.
    `primaries` is the replica set that serves reads: first the old one, and then the new one."""


class BlockedBy(Document):
    """A node that a membership change is waiting for."""

    node: str
    why: str


class MovingDocument(Document):
    """The amount of data that remains to be streamed to a node."""

    node: str
    keys_left: int | None
    """An estimate, or null if the node did not respond or has an outdated topology."""
    bytes_left: int | None
    """An estimate, or null if the node did not respond or has an outdated topology."""
    streaming: StreamingStatus | None = None
    """The keys done, their total and the rate, or null if `keys_left` is."""


class ChangesDocument(Document, kw_only=True):
    """The output of `kvctl node changes`."""

    epoch: int
    """Latest topology epoch reported by any node."""
    phase: str
    """`stable` (no ranges are moving), `pending` (new replicas are streaming data), `switched`
    (reads use the new replicas) or `between` (one step of the change is complete and the next has
    not started)."""
    nodes: tuple[MovingDocument, ...] = ()
    """Streaming progress of the nodes that are receiving data or whose progress is unknown."""
    blocked_by: tuple[BlockedBy, ...]
    """Nodes that the change is waiting for."""
    eta_ms: int | None = None
    """Estimated milliseconds until streaming finishes, or null if there is no estimate."""

    @property
    def is_at_rest(self) -> bool:
        """Whether no change is in progress and no node is lagging behind."""
        return self.phase == "stable" and not self.blocked_by


class PlanDocument(Document, kw_only=True):
    """The plan printed by `kvctl node add`, `rm`, `replace` and `set`, with or without `--plan`."""

    version: str
    """Plan identifier. Pass it to `--commit` to apply this plan."""
    epoch: int
    """Topology epoch on which the plan is based."""
    moves: int
    """Number of virtual nodes that move to another node."""
    keys: int
    """Estimated number of key copies to stream. A key counts once for each new replica."""
    bytes: int
    """Estimated amount of data to stream."""
    moved: float
    """The streamed copies as a share of all copies after the change."""
    shares: dict[str, ShareChange]
    """Each node's share of the ring before and after the change, keyed by node name."""
    quorum: QuorumConfig
    """Quorum settings after the change. In a small cluster, the replication factor changes with the
    number of nodes."""
    partitions_lost: int
    """Number of token ranges that lose all their replicas when nodes are force-removed with
    `--lost`."""
    keys_lost: int | None
    """Estimated number of keys in the lost token ranges, or null if there is no estimate."""

    @classmethod
    def from_plan(
        cls, plan: PlanAnswer, before: QuorumConfig, lost: int, keys_lost: int | None
    ) -> PlanDocument:
        """Build the document for a plan. `before` is the quorum configuration before the change."""
        n, r, w = plan.quorum or (before.n, before.r, before.w)
        return cls(
            version=plan.version,
            epoch=plan.epoch,
            moves=plan.moves,
            keys=plan.keys,
            bytes=plan.bytes,
            moved=plan.moved,
            shares=plan.shares,
            quorum=QuorumConfig(n, r, w, before.mode),
            partitions_lost=lost,
            keys_lost=keys_lost,
        )


class RefusedConnections(Document):
    """The connections that a gateway has refused since its process started."""

    unauthenticated: int = 0
    """Connections that sent a request without a valid password or token."""
    over_limit: int = 0
    """Connections that were closed at the connection limit before they could be served."""


class GatewayState(Document):
    """The state of one gateway."""

    running: bool
    port: int | None
    """Port that clients connect to, or null if the gateway is not enabled."""
    password: bool
    """Whether the gateway requires a password or, for HTTP, a token."""
    pid: int | None
    """Process ID, or null if the gateway is not running."""
    refused: RefusedConnections = msgspec.field(default_factory=RefusedConnections)
    """Number of refused connections, by reason."""


class GatewayDocument(GatewayState):
    """The output of `kvctl gateway`: the state of the named gateway, by default the Redis one."""

    http: GatewayState | UnsetType = UNSET
    """The HTTP gateway's state, present only if it is enabled and no gateway was named."""


class DashboardDocument(Document):
    """The output of `kvctl dashboard --web`, which is printed once the server is listening."""

    url: str
    """URL to open in a browser, including the secret token."""


class UpDocument(Document, kw_only=True):
    """The output of `kvctl up`."""

    cluster: str
    created: bool
    """Whether this command created the cluster."""
    started: tuple[str, ...]
    """Nodes that this command started or resumed. The others were already running."""
    nodes: tuple[str, ...]
    quorum: QuorumConfig
    seconds: float
    """Elapsed time in seconds."""
    announcements: tuple[str, ...] = ()
    """Informational messages, such as the quorum settings chosen for a small cluster."""
    warnings: tuple[str, ...] = ()
    """Warnings about nodes that are serving requests but have a problem."""
    faults: tuple[str, ...] = ()
    """IDs of the injected faults that are still active. Restarting nodes does not remove them."""
    linearizable: tuple[str, ...] = ()
    """Prefixes of the linearizable keys. An empty prefix matches every key."""


class DownDocument(Document):
    """The output of `kvctl down`."""

    cluster: str
    stopped: list[str]
    """Nodes that this command stopped."""
    killed: list[str]
    """Nodes that were killed because they did not shut down in time."""
    purged: bool
    """Whether the cluster's data and configuration were deleted."""


class ActedOnDocument(Document, kw_only=True):
    """Nodes affected by `kvctl start`, `stop`, `restart`, `kill`, `pause`, `resume` or `wipe`."""

    started: list[str] | UnsetType = UNSET
    stopped: list[str] | UnsetType = UNSET
    restarted: list[str] | UnsetType = UNSET
    killed: list[str] | UnsetType = UNSET
    paused: list[str] | UnsetType = UNSET
    resumed: list[str] | UnsetType = UNSET
    wiped: list[str] | UnsetType = UNSET
    for_s: float | UnsetType = UNSET
    """Seconds until the action is undone automatically. Present only with `--for`."""


class WaitDocument(Document):
    """The output of `kvctl wait`."""

    condition: str
    seconds: float
    """Time spent waiting, in seconds."""


class ErrorDetails(Document, kw_only=True):
    """The details of an error."""

    code: int
    """Exit code of the command."""
    kind: str
    """Stable, machine-readable error type, such as `not_found`."""
    message: str
    """Human-readable description of the error. The wording can change between releases."""
    hint: str
    """Suggested next step. Empty if there is none."""
    line: int | UnsetType = UNSET
    """Input line number of the failed record of an import, or of the failed command of a batch."""
    key: str | UnsetType = UNSET
    """Key of the failed record, if known."""
    value: str | UnsetType | None = UNSET
    """After a failed condition, the key's current value, or null if the key does not exist."""
    enc: Literal["utf-8", "base64"] | UnsetType = UNSET
    """Encoding of `value`: `utf-8`, or `base64` if binary."""
    revision: int | UnsetType | None = UNSET
    """After a failed condition, the key's current revision, which is 0 if the key does not exist.
    Null on Cassandra."""


class ErrorDocument(Document):
    """The error that a command prints to stderr when it fails."""

    error: ErrorDetails
