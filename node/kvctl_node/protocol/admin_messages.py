"""Operators' commands to one node, and its answers.

An `AdminCommand` ties three things together: the name that travels in `ClientAdmin`, the Struct of
its arguments and the Struct of its answer. The node registers a handler for the command
(`kvctl_node.ports.admin_commands`), kvctl asks it (`kvctl.cluster.monitoring.admin_client`), and
the types of both are checked against the same line below.

On the wire arguments and answers are maps by field name. Fields may be added with a default, as for
`kvctl_node.protocol.status`. No command blocks the node: long work is started, and followed by
asking again.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, Generic, NamedTuple, TypeVar

import msgspec

from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import MemberBelief

Arguments = TypeVar("Arguments")
Answer = TypeVar("Answer")
Count = Annotated[int, msgspec.Meta(ge=0)]


class AdminCommand(NamedTuple, Generic[Arguments, Answer]):
    """A command's name, what it takes and what it answers."""

    name: str
    arguments: type[Arguments]
    answer: type[Answer]

    def read_answer(self, said: dict[str, Any]) -> Answer:
        """An answer as it came. Raises `ProtocolError` if it is malformed."""
        try:
            return msgspec.convert(said, self.answer, builtin_types=(bytes,))
        except msgspec.ValidationError as error:
            raise ProtocolError(f"cannot decode the response to {self.name}: {error}") from error


class NoArguments(msgspec.Struct, frozen=True):
    """For commands that only ask."""


# ------------------------------------------------------------------ hints


class HoldHints(msgspec.Struct, frozen=True):
    """Stop all deliveries, or let them go on."""

    held: bool = True


class HintQueueRow(msgspec.Struct, frozen=True, kw_only=True):
    """The hints that a node stores for one target."""

    holder: str = ""
    """The node that stores the hints."""
    target: str
    """The node that the hints are for, or `@NAME` for all replicas in another data center."""
    count: int
    """Number of pending hints."""
    bytes: int = 0
    """Total size of the hinted objects in bytes."""
    oldest_ms: int = 0
    """Age of the oldest hint in milliseconds."""
    delivered: int = 0
    """Number of hints delivered to the target since the node started."""
    held: bool = False
    """Whether an operator has paused delivery."""


class HintsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """All queues that hold something."""

    queues: tuple[HintQueueRow, ...] = ()
    dropped: int = 0
    """Hints that were given up since the node started; repair does their work."""


# ------------------------------------------------------------------ comparisons of Merkle trees


class RepairRequest(msgspec.Struct, frozen=True):
    """Compare with these peers and merge what differs, both ways."""

    peers: tuple[str, ...] | None = None
    """None: all that share a partition."""


class RepairStarted(msgspec.Struct, frozen=True):
    """Peer → session, to be asked for with `REPAIR_STATUS`."""

    sessions: dict[str, int]


class CompareRequest(msgspec.Struct, frozen=True):
    """Compare with one peer and change nothing."""

    peer: str
    partition: Count | None = None
    """None: all that both own."""


class CompareStarted(msgspec.Struct, frozen=True):
    """The session, to be asked for with `REPAIR_STATUS`."""

    session: int


class SessionsRequest(msgspec.Struct, frozen=True):
    """Which comparisons to tell of."""

    sessions: tuple[int, ...] | None = None
    """None: with each peer the one that was started last."""


class ComparisonRow(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of an anti-entropy exchange between two nodes."""

    session: int = 0
    """ID of the exchange on the initiating node."""
    a: str
    """The node that initiated the exchange."""
    b: str
    """The other node in the exchange."""
    trigger: str = ""
    """What started the exchange, such as `command`, `background` or `rebuild`."""
    partitions: int = 0
    """Number of token ranges that the exchange covers."""
    level: str = ""
    """The Merkle tree level being compared, or `done`."""
    leaves_differing: int = 0
    """Number of Merkle tree leaves whose hashes differ."""
    keys_differing: int = 0
    keys_repaired: int = 0
    bytes: int = 0
    """Total size in bytes of the messages exchanged, in both directions."""
    full_copy_bytes: int = 0
    """Bytes that a full copy of all shared token ranges would have transferred."""
    state: str
    """`waiting`, `comparing`, `repairing`, `equal`, `different`, `repaired` or `interrupted`."""
    finished: bool = True
    reason: str = ""
    """Why the exchange is waiting or was interrupted."""
    last_success_ms: int | None = None
    """Time of the last completed exchange between these nodes, in milliseconds since the Unix
    epoch. Null if none has completed."""


class ComparisonsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The comparisons that were asked for, as far as the node still knows them."""

    pairs: tuple[ComparisonRow, ...] = ()
    rebuilding: str = ""
    """Why the node's data is being rebuilt; "" if it is not."""


class RootsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A pair has converged when each names the same root for the other."""

    roots: dict[str, str | None]
    """Peer → hash of the tree shared with it; None while that is being built or is damaged."""
    rebuilding: str = ""


class HashesRequest(msgspec.Struct, frozen=True, kw_only=True):
    """One level of the tree that is shared with a peer, below some parents."""

    peer: str
    level: int
    """0 to 3, as `MerkleLevel` counts them."""
    parents: tuple[int, ...] = ()


class HashesAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The children of the parents asked for."""

    ready: bool
    """False while the tree is being built; then there is nothing else."""
    children: tuple[int, ...] = ()
    hashes: str = ""
    """32 hex digits for each child, in order."""


class KeysRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What a node holds in a leaf of the tree that is shared with a peer."""

    peer: str
    leaf: Count
    start: bytes = b""
    """The first key wanted."""


class KeyRow(msgspec.Struct, frozen=True, kw_only=True):
    """A key and which versions of it a node holds."""

    key: bytes
    digest: str
    """Hash of the object, hex."""
    clock: tuple[tuple[str, int], ...] = ()
    """The version vector, as people see it."""
    dots: tuple[tuple[str, int], ...] = ()
    """One for each sibling."""


class KeysAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A page of keys."""

    keys: tuple[KeyRow, ...] = ()
    next: bytes | None = None
    """Where to go on; None at the end."""


# ------------------------------------------------------------------ operations, faults, members


class OperationsRequest(msgspec.Struct, frozen=True):
    """Go on tracing operations, and tell of those after a number."""

    after: int = 0


class OperationRow(msgspec.Struct, frozen=True):
    """A request and its outcome."""

    at_ms: int
    """Wall-clock time of the answer."""
    op: str
    """`put`, `get` or `del`."""
    key: str
    """Its beginning, if it is long."""
    coordinator: str = ""
    """"": the node that tells it."""
    answered: tuple[str, ...] = ()
    """Nodes that had answered in favour by then."""
    hinted: dict[str, str] = {}
    """Holder of a hint → the primary it stands for."""
    outcome: str = "ok"
    """`ok`, `degraded`, `not found`, `conflict`, or the kind of the failure."""
    took_ms: float = 0.0
    asked: tuple[str, ...] = ()
    """Nodes that it was sent to; () in a client's report, because clients do not know."""
    partition: int = -1
    """-1: not known."""
    missing: tuple[str, ...] = ()
    """Primaries that were away and had nobody to stand in."""
    number: int = 0
    """Counts on while the node lives."""


class OperationsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """Operations, oldest first; a sample of them, if they are many."""

    operations: tuple[OperationRow, ...] = ()
    last: int = 0
    """The highest number given so far."""
    answered: int = 0
    """Operations answered while somebody watched, kept or not."""


class LiftRequest(msgspec.Struct, frozen=True):
    """Lift one fault."""

    id: str = ""
    """"": all."""


class FaultsAnswer(msgspec.Struct, frozen=True):
    """Faults as far as they concern the node, with its hits."""

    faults: tuple[LinkFault, ...] = ()


class LiftedAnswer(msgspec.Struct, frozen=True):
    """The faults that were in force until now."""

    lifted: tuple[LinkFault, ...] = ()


class ChangesAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a node knows of the map of members and owners, and what it has done for it."""

    epoch: int
    phase: str
    pending: bool
    """The map wants something that is not done yet."""
    uuid: str
    """The disk by which the node is known itself."""
    members: dict[str, str]
    """Member → its disk."""
    standing: dict[str, str] = {}
    """Member → `voter`, `joining` or `leaving`."""
    lost: tuple[str, ...] = ()
    """Members whose disk never returns."""
    waits: tuple[str, ...] = ()
    """Why the next map is not proposed yet, as far as this node has asked around; the one that
    drives the change has."""
    gaining: int = 0
    """Partitions of which this node is still being given copies."""
    gained: int = 0
    """Partitions that the present map gives it, those included."""
    owned: int = 0
    """Partitions that it answers reads for."""
    keys: int = 0
    """Keys it holds in these, an estimate."""
    bytes: int = 0
    """What they take on its disk and in memory."""
    since_ms: int = 0
    """How long it has known this map."""
    clean: bool = True
    """It holds no copy that belongs elsewhere."""
    in_doubt: bool = False
    """Its disk is new or old, and it still asks the others for the newest map."""
    removed: bool = False
    """Its disk is refused for good."""
    may_stop: bool = False
    """It was removed, and enough of the others know."""
    lacking: tuple[int, ...] = ()
    """Which partitions `gaining` counts."""
    arrived: int = 0
    """Keys that it holds in these."""
    capacities: dict[str, float] = {}
    """Member → its capacity. A change sets it with its last step."""
    voting: bool = False
    """Whether it was asked for a next map, or has accepted one, that is not decided yet."""


class NewMember(msgspec.Struct, frozen=True, kw_only=True):
    """A server that is to join."""

    name: str
    uuid: str = ""
    """Its disk, as it says itself (`ChangesAnswer.uuid`); a plan does without."""
    capacity: float = 1.0
    zone: str = ""
    center: str = ""
    """Its data center, where there are several."""
    host: str = "127.0.0.1"
    ports: tuple[int, int, int] = (0, 0, 0)
    """Client, peer and event port."""


ASK_AGAIN: Final = "ask again."
"""The hint of a refusal that is over in a moment."""


class ChangeRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Other members, or other capacities. What is asked for together is one change."""

    capacities: dict[str, float] = {}
    """Member → its new capacity."""
    add: tuple[NewMember, ...] = ()
    remove: tuple[str, ...] = ()
    gives_up: bool = False
    """For a plan only: the disks of those in `remove` will be declared lost before it begins."""
    commit: str | None = None
    """The version of the plan to be begun; None: only plan."""


class LostRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The disks of these members never return."""

    names: tuple[str, ...]
    force_from: int | None = None
    """The epoch of the newest map that is left. Then nobody votes: the members that are left are
    too few. Only for members that were ended for good, or whose disks were wiped."""
    new_disks: dict[str, str] = {}
    """With `force_from`: members that stay on another disk than the map lists, and its uuid."""


class AutoscaleNote(msgspec.Struct, frozen=True, kw_only=True):
    """A decision of autoscaling, or a wish that was not carried out, to be kept as an event."""

    action: str
    """`out`, `in` or `stay`."""
    load: float
    servers: int
    why: str
    blocked: tuple[str, ...] = ()
    dry_run: bool = False


class ShareChange(msgspec.Struct, frozen=True):
    """A node's share of all replicas (0 to 1), before and after a membership change."""

    before: float
    after: float


class PlanAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a change would move. Keys and bytes are estimates."""

    version: str
    """Names the plan for `ChangeRequest.commit`."""
    epoch: int
    moves: int
    """Replicas of partitions that get another owner."""
    keys: int
    bytes: int
    shares: dict[str, ShareChange]
    alters: bool = True
    """False if the cluster is like that already. Then nothing begins."""
    quorum: tuple[int, int, int] | None = None
    """N, R and W in the end; None: as they are."""


# ------------------------------------------------------------------ the commands

GOSSIP = AdminCommand("gossip", NoArguments, dict[str, MemberBelief])
"""The node's row of the belief matrix, by member."""
HINTS = AdminCommand("hints", NoArguments, HintsAnswer)
HINTS_HOLD = AdminCommand("hints_hold", HoldHints, HintsAnswer)
HANDOFF = AdminCommand("handoff", NoArguments, HintsAnswer)
"""Push hints now instead of at the next interval."""
REPAIR = AdminCommand("repair", RepairRequest, RepairStarted)
MERKLE = AdminCommand("merkle", CompareRequest, CompareStarted)
REPAIR_STATUS = AdminCommand("repair_status", SessionsRequest, ComparisonsAnswer)
MERKLE_ROOTS = AdminCommand("merkle_roots", NoArguments, RootsAnswer)
MERKLE_HASHES = AdminCommand("merkle_hashes", HashesRequest, HashesAnswer)
MERKLE_KEYS = AdminCommand("merkle_keys", KeysRequest, KeysAnswer)
OPERATIONS = AdminCommand("operations", OperationsRequest, OperationsAnswer)
FAULTS = AdminCommand("faults", NoArguments, FaultsAnswer)
FAULT_SET = AdminCommand("fault_set", LinkFault, FaultsAnswer)
FAULT_LIFT = AdminCommand("fault_lift", LiftRequest, LiftedAnswer)
AUTOSCALED = AdminCommand("autoscaled", AutoscaleNote, AutoscaleNote)
"""Record a decision of `kvctl autoscale`; the answer repeats it."""
CHANGES = AdminCommand("changes", NoArguments, ChangesAnswer)
CHANGE = AdminCommand("change", ChangeRequest, PlanAnswer)
"""Plan a change of the members, or begin one that was planned."""
CANCEL = AdminCommand("cancel", NoArguments, ChangesAnswer)
"""Take a change back, as long as reads have not gone over to the new owners."""
LOST = AdminCommand("lost", LostRequest, ChangesAnswer)
"""Have the members agree that disks never return."""
