"""Injected faults, which act on the messages of specific links, or on nodes' clocks and disks.

A link is a directed (sender, receiver) pair. A fault lists its links and its effects:

    drop        the link is cut, and all messages are dropped
    loss        a message is lost with this probability
    delay_ms    a message is delayed by this amount, plus or minus jitter_ms
    duplicate   a message is delivered twice with this probability
    reset       the connection is reset instead of carrying the message (client links only)

Faults on the same link combine: any cut drops the message, each fault may lose or duplicate it, and
delays add up.

`messages` restricts a fault to one kind of message, and `first` to the first few messages that a
node sends. Such a fault is applied by the sender.

A cut is applied at both ends of a link, so it takes effect as soon as either node knows about it,
and also drops messages in flight. Loss, delay and duplication are applied only by the sender, so
they never affect a message twice.

One end of a link can be `CLIENT`, which stands for every application. Such a link is a TCP stream,
so it can be delayed, cut or reset, but cannot lose or duplicate messages at random. The server
applies both directions, and `first` counts the requests and replies of the entire cluster.

A clock or disk fault lists `nodes` instead of links. Skews on one node add up, as do disk delays.

A hidden fault acts like any other, but only its symptoms may be displayed. A node leaves it out of
its events, its log and its snapshots, and everything that displays faults or predicts their effect
receives `LinkFault.redacted` instead. Only code that changes faults or waits for them sees more.

The same document is the argument of the `fault_set` admin command and is stored in a node's
`faults.json`, which both the node and kvctl may write (see
`kvctl_node.runtime.faults.fault_control`).
"""

from collections.abc import Iterable

import msgspec

from kvctl_node.config.cluster import RESERVED_NAME
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, is_integer
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol import peer_messages as peer
from kvctl_node.protocol import register_messages as register
from kvctl_node.protocol import repair_messages as repair

MESSAGE_KINDS: dict[str, tuple[type, ...]] = {
    "put": (peer.ReplicaPut, peer.ReplicaPuts, peer.RelayedPut),
    "put-ack": (peer.ReplicaPutAck, peer.ReplicaPutReport),
    "get": (peer.ReplicaGet, peer.ReplicaGets, register.KeyRead),
    "get-reply": (peer.ReplicaGetReply, peer.ReplicaSame, register.KeyState),
    "prepare": (register.KeyPrepare,),
    "promise": (register.KeyPromise,),
    "accept": (register.KeyAccept,),
    "accepted": (register.KeyAccepted,),
    "forward": (peer.Forward, peer.ForwardReply),
    "hint": (repair.HandoffPut,),
    "hint-ack": (repair.HandoffAck,),
    "gossip": (peer.GossipDigest, peer.GossipReply, peer.GossipDeltas),
    "ping": (peer.Ping, peer.PingAck),
    "merkle": (
        repair.MerkleQuery,
        repair.MerkleReply,
        repair.MerkleKeys,
        repair.MerkleKeysReply,
    ),
    "repair": (repair.RepairKeys, repair.RepairKeysReply),
}
"""The message types for each value of `LinkFault.messages`. A batch counts as one message."""


FAULTS_MAX = 64
"""Maximum number of active faults per node."""
DELAY_MAX_MS = 60_000
"""Maximum injected delay. A longer one acts as a network partition and only consumes memory."""
LINKS_MAX = 1 << 17
CLOCK_OFFSET_MAX_MS = 1 << 40
"""About 35 years."""
COMMIT_DELAY_MAX_MS = 10_000
"""Maximum injected commit delay. A slower disk is effectively a failed one."""

Link = tuple[str, str]
CLIENT = RESERVED_NAME
"""The endpoint that stands for the applications. No node can have this name."""
REDACTED_KIND = "hidden"


class LinkFault(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An injected fault. Probabilities are from 0 to 1; delays are in milliseconds."""

    id: str
    kind: str
    """The command that created the fault: `partition`, `isolate`, `link`, `clock` or `disk`. It
    is `hidden` if the fault is listed without its links, nodes, effects and hits."""
    links: tuple[Link, ...]
    """The affected one-way links, as `[sender, receiver]` pairs. Empty if `nodes` is present."""
    drop: bool = False
    """Whether the links are cut, so that all messages are dropped."""
    loss: float = 0.0
    """Probability that a message is lost."""
    delay_ms: int = 0
    """Delay added to each message."""
    jitter_ms: int = 0
    """Each message's delay is drawn uniformly from `delay_ms - jitter_ms` to
    `delay_ms + jitter_ms`, so messages can be reordered."""
    duplicate: float = 0.0
    """Probability that a message is duplicated."""
    messages: str = ""
    """The kind of message that the fault affects, such as `put` or `gossip`. Empty for all
    kinds."""
    first: int = 0
    """Number of messages to affect, counted at each sender, or across the cluster on client
    links. 0 for no limit."""
    reset: bool | msgspec.UnsetType = msgspec.UNSET
    """True if the fault resets client connections. Otherwise the field is absent."""
    expires_ms: int | None = None
    """Unix time in milliseconds at which the fault expires, or null if it lasts until healed."""
    hits: int = 0
    """Number of messages that the fault has dropped, lost, delayed or duplicated. A disk fault
    counts delayed commits or failed checks for free space, and a clock fault counts nothing."""
    nodes: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The affected nodes. Present only for a clock or disk fault."""
    skew_ms: int | msgspec.UnsetType = msgspec.UNSET
    """Offset added to the nodes' wall clocks, if any. A negative value sets them back."""
    disk_delay_ms: int | msgspec.UnsetType = msgspec.UNSET
    """Delay added to each of the nodes' commits, if any."""
    disk_full: bool | msgspec.UnsetType = msgspec.UNSET
    """True if the nodes' disks report no free space. Otherwise the field is absent."""
    hidden: bool | msgspec.UnsetType = msgspec.UNSET
    """True if the fault was injected with `--hidden` and has not been revealed. Otherwise the field
    is absent."""
    injected_ms: int | msgspec.UnsetType = msgspec.UNSET
    """Unix time in milliseconds at which the fault was injected. Present only while it is
    hidden."""

    @property
    def cuts(self) -> bool:
        """Whether the fault blocks all messages on its links."""
        return (self.drop or self.loss >= 1.0) and not self.is_selective

    @property
    def has_shared_count(self) -> bool:
        """Whether `first` counts messages across the cluster, as it does on client links."""
        return bool(self.first) and self.touches(CLIENT)

    @property
    def is_selective(self) -> bool:
        """Whether the fault applies to only some of the messages on its links."""
        return bool(self.messages or self.first)

    @property
    def node_links(self) -> tuple[Link, ...]:
        """The links between two nodes, as opposed to client links."""
        return tuple(link for link in self.links if CLIENT not in link)

    def has_expired(self, now_ms: int) -> bool:
        return self.expires_ms is not None and self.expires_ms <= now_ms

    def validate(self) -> None:
        """Raise `InvalidRequestError` if a value is out of range or the fault has no effect."""
        if not self.id or len(self.id) > 32:
            raise InvalidRequestError("a fault ID must be 1 to 32 characters long")
        if self.nodes or self.skew_ms or self.disk_delay_ms or self.disk_full:
            self._validate_host_effects()
        else:
            self._validate_link_effects()

    def _validate_host_effects(self) -> None:
        if self.links or not self.nodes:
            raise InvalidRequestError("a clock or disk fault must name nodes, not links")
        if not (self.skew_ms or self.disk_delay_ms or self.disk_full):
            raise InvalidRequestError(
                "the fault has no effect: it must skew the clock, or slow down or fill the disk"
            )
        check_host_limits(self.skew_ms or 0, self.disk_delay_ms or 0)

    def _validate_link_effects(self) -> None:
        if not self.links or len(self.links) > LINKS_MAX:
            raise InvalidRequestError(f"a fault must affect between 1 and {LINKS_MAX} links")
        self._validate_client_links()
        for name, probability in (("loss", self.loss), ("duplicate", self.duplicate)):
            if not 0.0 <= probability <= 1.0:
                raise InvalidRequestError(
                    f"the {name} probability must be between 0 and 1 (100%), not {probability}"
                )
        if not 0 <= self.delay_ms <= DELAY_MAX_MS:
            raise InvalidRequestError(
                f"the delay must be between 0 and {DELAY_MAX_MS // 1000} s, not {self.delay_ms} ms",
                hint="use --drop to cut the link instead",
            )
        if not 0 <= self.jitter_ms <= self.delay_ms:
            raise InvalidRequestError(
                f"the jitter ({self.jitter_ms} ms) must be between 0 and the delay "
                f"({self.delay_ms} ms)",
                hint="use a smaller jitter; --delay 200ms --jitter 50ms gives delays of 150 to "
                "250 ms",
            )
        if not (self.drop or self.loss or self.delay_ms or self.duplicate or self.reset):
            raise InvalidRequestError(
                "the fault has no effect: it must drop all messages, drop a percentage of them, "
                "delay them or duplicate them"
            )

        if self.messages and self.messages not in MESSAGE_KINDS:
            raise InvalidRequestError(
                f"unknown message kind {self.messages!r}",
                hint=f"use one of: {', '.join(MESSAGE_KINDS)}",
            )
        if self.first < 0:
            raise InvalidRequestError(
                f"the number of messages to affect cannot be negative: {self.first}"
            )
        if self.drop and self.is_selective and self.node_links:
            raise InvalidRequestError("--drop cannot be combined with --kind or --first")

    def _validate_client_links(self) -> None:
        if self.has_shared_count and self.node_links:
            raise InvalidRequestError(
                "--first cannot be used on client links and node links together, because they "
                "count messages differently",
                hint="inject a separate fault for each kind of link",
            )
        if self.touches(CLIENT) and (self.loss or self.duplicate or self.messages):
            raise InvalidRequestError(
                "--loss, --dup and --kind cannot be used on a client link, because a TCP "
                "stream has no individual messages to lose or duplicate",
                hint="use --delay, --drop or --reset, and --first or --for to limit the fault",
            )
        if self.reset and self.node_links:
            raise InvalidRequestError(
                f"--reset applies only to client links, not to {'>'.join(self.node_links[0])}",
                hint="name the client as one end, as in `kvctl link 'client<>*' --reset`",
            )
        if self.reset and (self.drop or self.delay_ms):
            raise InvalidRequestError("--reset cannot be combined with --drop or --delay")

    def touches(self, node: str) -> bool:
        """Return whether the fault affects the clock, the disk or any link of `node`."""
        return node in (self.nodes or ()) or any(node in link for link in self.links)

    def at(self, node: str) -> LinkFault:
        """Return the part of the fault that concerns `node`."""
        if self.nodes:
            return msgspec.structs.replace(self, nodes=(node,) if node in self.nodes else ())
        own = tuple(link for link in self.links if node in link)
        return msgspec.structs.replace(self, links=own)

    def redacted(self) -> LinkFault:
        """Return the fault as it may be displayed. A hidden one keeps only its ID and its times."""
        if not self.hidden:
            return self
        return LinkFault(
            id=self.id,
            kind=REDACTED_KIND,
            links=(),
            expires_ms=self.expires_ms,
            hidden=True,
            injected_ms=self.injected_ms,
        )

    def revealed(self) -> LinkFault:
        """Return the fault as if it had never been hidden."""
        return msgspec.structs.replace(self, hidden=msgspec.UNSET, injected_ms=msgspec.UNSET)


def check_host_limits(skew_ms: int, disk_delay_ms: int) -> None:
    """Raise `InvalidRequestError` if a clock skew or disk delay is out of range."""
    if abs(skew_ms) > CLOCK_OFFSET_MAX_MS:
        raise InvalidRequestError("the clock offset cannot exceed 35 years")
    if not 0 <= disk_delay_ms <= COMMIT_DELAY_MAX_MS:
        raise InvalidRequestError(
            f"the disk delay must be between 0 and {COMMIT_DELAY_MAX_MS // 1000} s, not "
            f"{disk_delay_ms} ms",
            hint="run `kvctl pause NODE` to stall a node for longer",
        )


def commit_delay_s(faults: Iterable[LinkFault]) -> float:
    """Return how long one node's faults delay each of its commits."""
    return min(sum(fault.disk_delay_ms or 0 for fault in faults), COMMIT_DELAY_MAX_MS) / 1000


class FaultDocument(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of `faults.json`."""

    faults: tuple[LinkFault, ...] = ()


def encode_faults(faults: Iterable[LinkFault]) -> bytes:
    """Encode faults as the contents of `faults.json`."""
    return msgspec.json.encode(FaultDocument(tuple(faults))) + b"\n"


def decode_faults(content: bytes) -> tuple[LinkFault, ...]:
    """Decode the contents of `faults.json`. Raises `InvalidRequestError` if they are invalid."""
    try:
        faults = msgspec.json.decode(content, type=FaultDocument).faults
    except DECODE_ERRORS as error:
        reason = describe_decode_error(error, content)
        raise InvalidRequestError(f"invalid fault list: {reason}") from error
    for fault in faults:
        fault.validate()
    return faults


def parse_fault_number(fault_id: str) -> int:
    """Return the number in a fault ID (7 for `f7`), or 0 if kvctl did not assign the ID."""
    digits = fault_id.removeprefix("f")
    return int(digits) if is_integer(digits) else 0


def merge_fault_reports(reports: Iterable[LinkFault]) -> tuple[LinkFault, ...]:
    """Combine per-node fault reports into one fault per ID, sorted by ID.

    While a fault is being revealed, a full report of it takes precedence over the redacted ones.
    """
    by_id: dict[str, LinkFault] = {}
    for report in sorted(reports, key=lambda fault: fault.kind == REDACTED_KIND):
        merged = by_id.get(report.id, msgspec.structs.replace(report, links=(), hits=0))
        links = tuple(sorted({*merged.links, *report.links}))
        nodes = tuple(sorted({*(merged.nodes or ()), *(report.nodes or ())})) or msgspec.UNSET
        by_id[report.id] = msgspec.structs.replace(
            merged, links=links, nodes=nodes, hits=merged.hits + report.hits
        )
    return tuple(sorted(by_id.values(), key=lambda fault: (parse_fault_number(fault.id), fault.id)))
