"""Explanations of what N, R, W and the quorum mode do and do not guarantee.

This module is pure. The guarantees follow from quorum overlap:

* R + W > N: any R replicas and any W replicas overlap, so a read sees the last acknowledged write,
  provided that both count only the same N primary replicas.
* 2W > N: any two write quorums overlap, so at most one side of a network partition can write.
* A quorum of k out of N is available while at most N - k replicas are down. A write without a
  causal context needs a read quorum too (see `kvctl.text.write_waits`).

With a sloppy quorum, a fallback node counts in place of an unreachable primary replica. The
fallback nodes on two sides of a partition are disjoint, so both overlap guarantees hold only while
the primary replicas are reachable. Source: DeCandia et al., "Dynamo: Amazon's Highly Available
Key-value Store", SOSP 2007, sections 4.5 and 4.6.
"""

from collections.abc import Iterator, Mapping, Sequence

import msgspec

from kvctl.errors import ContradictionError
from kvctl.schemas.settings import ExplainDocument, LevelDocument, WriteWaitDocument
from kvctl.schemas.settings import GuaranteeDocument as Guarantee
from kvctl.text.plural import pluralize
from kvctl.text.write_waits import MISSED_WRITE, WriteKind, describe_waits, write_wait
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.data_centers import majority

# ------------------------------------------------------------------ consistency levels
#
# These guarantees also follow from quorum overlap: two majorities of the replicas in one data
# center overlap, and so do W and R of all replicas if R + W > N. An outage means that none of a
# data center's nodes is reachable.

_FALLBACK_CAVEAT = (
    " With a sloppy quorum, this holds only if no fallback node completed the quorum of the write "
    "or the read."
)
_DC_LIMIT = ", counting no more in each data center than it has replicas"
"""Qualifies a number of healthy nodes, because a fallback node serves only its own data center."""


def explain_levels(config: ClusterConfig) -> Iterator[LevelDocument]:
    """Yield an explanation of each consistency level, if the cluster has data centers."""
    replicas, quorum = config.replicas, config.quorum
    if not replicas:
        return
    per_dc = ", ".join(f"{majority(n)} of {n} in {dc}" for dc, n in replicas.items())
    r, w, n = quorum.r, quorum.w, quorum.n
    caveat = _FALLBACK_CAVEAT if _has_fallbacks(quorum, len(config.nodes)) else ""
    yield LevelDocument(
        "local",
        config.level == "local",
        "Reads and writes wait for a majority of the replicas in the client's data center "
        f"({per_dc}); R and W are ignored. An acknowledged write is stored only in that data "
        "center until it has been replicated to the others.",
        "Unless a client fails over to another data center, a read sees writes made in its own "
        f"immediately, and writes from the others once they have replicated.{caveat}",
        "An outage in one data center does not affect the others. If disconnected data centers "
        "write to the same key, the values become siblings.",
    )
    if r + w > n:
        visibility = (
            f"R+W = {r + w} > N = {n}, so a read sees every write acknowledged at this level, in "
            f"any data center.{caveat}"
        )
    else:
        visibility = f"R+W = {r + w} <= N = {n}, so a read can miss the latest write."
    yield LevelDocument(
        "quorum",
        config.level == "quorum",
        f"All {n} replicas count, in any data center. {describe_waits(quorum)}",
        visibility,
        _describe_outage(replicas, quorum),
    )
    yield LevelDocument(
        "each",
        config.level == "each",
        f"A write waits for a majority of the replicas in every data center ({per_dc}), and a read "
        "waits for a majority in the client's data center; R and W are ignored.",
        "A read sees every write acknowledged at this level without contacting another data "
        f"center.{caveat}",
        "If any data center is unreachable, writes at this level fail everywhere, but reads still "
        "succeed.",
    )


def _describe_outage(replicas: Mapping[str, int], quorum: QuorumConfig) -> str:
    """Describe the effect of one data center's outage at the `quorum` level."""
    needed = {"writes": quorum.w, "reads": quorum.r}
    plain = _required(WriteKind.OVERWRITE, quorum)
    stopped_by: dict[str, list[str]] = {}
    """Maps the operations that fail to the data centers whose outage alone makes them fail."""
    for dc, replica_count in replicas.items():
        failing = [
            operations for operations, count in needed.items() if quorum.n - replica_count < count
        ]
        if quorum.w <= quorum.n - replica_count < plain:
            failing.insert(0, "plain writes")
        if failing:
            stopped_by.setdefault(" and ".join(failing), []).append(dc)
    if not stopped_by:
        return (
            "Any one data center can be unreachable: the others still have enough replicas for a "
            "quorum."
        )
    return " ".join(
        f"If data center {' or '.join(dcs)} is unreachable, {operations} fail."
        for operations, dcs in stopped_by.items()
    )


# ------------------------------------------------------------------ quorum settings


def update_quorum(cluster: str, old: QuorumConfig, changes: Mapping[str, object]) -> QuorumConfig:
    """Return the quorum settings with `changes` applied, if a running cluster allows that.

    Raises `ContradictionError` if N would change, which requires moving data, and `ConfigError` if
    the result is invalid.
    """
    new = msgspec.structs.replace(old, **changes)
    if new.n != old.n:
        raise ContradictionError(
            f"cannot change the replication factor (N) of cluster {cluster!r} from {old.n} to "
            f"{new.n}",
            hint=Advice(
                "N determines where keys are stored, so move to a second cluster: run {}, {} "
                "and {}",
                ("backup", "DIR"),
                ("-c", "NAME", "up", "--replicas", str(new.n)),
                ("-c", "NAME", "restore", "DIR"),
            ),
        )
    new.validate()
    return new


def explain(
    quorum: QuorumConfig,
    durability: str = "fsync",
    linearizable: Sequence[str] = (),
    nodes: int | None = None,
    *,
    has_dcs: bool = False,
    allow_stale: bool = False,
) -> ExplainDocument:
    """Return the guarantees of validated quorum settings and `linearizable` key prefixes.

    `nodes` is the size of the cluster. If it is None, a sloppy quorum is assumed to have as many
    fallback nodes as it can use. `has_dcs` is whether the nodes are in several data centers, and
    `allow_stale` whether that setting is on and applies to these quorums.
    """
    dc_limit = _DC_LIMIT if has_dcs else ""
    return ExplainDocument(
        n=quorum.n,
        r=quorum.r,
        w=quorum.w,
        mode=quorum.mode,
        durability=durability,
        allow_stale=allow_stale or msgspec.UNSET,
        read_failures_tolerated=quorum.n - quorum.r,
        write_failures_tolerated=quorum.n - _required(WriteKind.OVERWRITE, quorum),
        writes=[_write_wait_document(kind, quorum) for kind in WriteKind],
        guarantees=[
            _reads_see_writes(quorum, nodes),
            _one_side_writes(quorum, nodes, dc_limit),
            _reads_survive(quorum, nodes, allow_stale),
            _writes_survive(quorum, nodes, dc_limit),
            _disk_loss(quorum),
            _power_loss(durability),
            _monotonic_reads(quorum),
            Guarantee("no_silent_choice", True, "Concurrent writes are all kept as siblings."),
            Guarantee("transactions", False, "No operation is atomic across keys."),
            Guarantee("convergent_types", True, "Concurrent updates of a counter or a set merge."),
            _linearizable_keys(quorum, linearizable),
        ],
    )


def _required(kind: WriteKind, quorum: QuorumConfig) -> int:
    """Return the number of reachable nodes without which a write fails."""
    return write_wait(kind, quorum.r, quorum.w).required(quorum.mode)


def _write_wait_document(kind: WriteKind, quorum: QuorumConfig) -> WriteWaitDocument:
    wait = write_wait(kind, quorum.r, quorum.w)
    tolerated = quorum.n - wait.required(quorum.mode)
    return WriteWaitDocument(kind.value, wait.acks, wait.reads, wait.replicas, tolerated)


def _has_fallbacks(quorum: QuorumConfig, nodes: int | None) -> bool:
    return quorum.mode == "sloppy" and (nodes is None or nodes > quorum.n)


def _linearizable_keys(quorum: QuorumConfig, prefixes: Sequence[str]) -> Guarantee:
    if not prefixes:
        text = "No key is linearizable, so conditional writes are not available."
        return Guarantee("linearizable_keys", False, text)
    listed = " or ".join(map(repr, prefixes))
    subject = "All keys" if "" in prefixes else f"Keys that start with {listed}"
    needed = majority(quorum.n)
    text = (
        f"{subject} are linearizable, so they are never stale and never have siblings. Whatever R, "
        f"W and the mode are, each request needs {needed} of their "
        f"{pluralize(quorum.n, 'primary replica')}."
    )
    return Guarantee("linearizable_keys", True, text)


def _reads_see_writes(quorum: QuorumConfig, nodes: int | None) -> Guarantee:
    n, r, w, mode = quorum.n, quorum.r, quorum.w, quorum.mode
    overlap, condition = r + w > n, ""
    if not overlap:
        text = f"Reads can be stale, because R+W = {r + w} <= N = {n}. {MISSED_WRITE}"
    elif mode == "strict":
        text = f"Reads see every acknowledged write (R+W = {r + w} > N = {n})."
    else:
        condition = "if the client can reach a quorum of primary replicas"
        text = f"Reads see acknowledged writes (R+W = {r + w} > N = {n}) {condition} each time."
        if not _has_fallbacks(quorum, nodes):
            text += " This cluster has no fallback nodes until you add a node."
    return Guarantee("read_your_writes", overlap and mode == "strict", text, condition)


def may_miss_earlier_writes(before: QuorumConfig, quorum: QuorumConfig) -> bool:
    """Return True if reads may miss writes from before the quorum settings changed.

    This applies only if reads are guaranteed to see all writes acknowledged under the new `quorum`.

    If R has not decreased, it still overlaps every write quorum that it overlapped under `before`.
    If R has decreased, writes made under even earlier settings matter too, and their W is unknown.
    """
    if quorum.r + quorum.w <= quorum.n:
        return False
    became_strict = before.mode != quorum.mode == "strict"
    return quorum.r < before.r or quorum.r + before.w <= quorum.n or became_strict


def _one_side_writes(quorum: QuorumConfig, nodes: int | None, dc_limit: str) -> Guarantee:
    n, w = quorum.n, quorum.w
    if quorum.mode == "sloppy":
        is_exclusive = nodes is not None and 2 * w > nodes
        text = (
            f"{'Only one side' if is_exclusive else 'Each side'} of a network partition can accept "
            f"writes, if it has {pluralize(w, 'healthy node')}{dc_limit}."
        )
    elif is_exclusive := 2 * w > n:
        text = f"Only one side of a network partition can write a key (W = {w} > N/2)."
    else:
        is_plain_exclusive = 2 * _required(WriteKind.OVERWRITE, quorum) > n
        option = " with `--context` or `--blind`" if is_plain_exclusive else ""
        text = f"Both sides of a network partition can write a key{option} (W = {w} <= N/2)."
    return Guarantee("one_side_writes", is_exclusive, text)


def _describe_tolerance(requests: str, n: int, needed: int) -> str:
    """Say how many of a key's replicas can fail, if `requests` need `needed` of them."""
    if needed == n:
        return f"{requests} need every replica of a key."
    return f"{requests} tolerate the failure of {n - needed} of a key's {n} replicas."


def _reads_survive(quorum: QuorumConfig, nodes: int | None, allow_stale: bool) -> Guarantee:
    text = _describe_tolerance("Reads", quorum.n, quorum.r)
    if allow_stale:
        text += " Beyond that, a get returns a possibly stale value if a primary replica has one."
    elif _has_fallbacks(quorum, nodes):
        text += " Beyond that, they need fallback nodes that have the key."
    return Guarantee("reads_survive_a_failure", quorum.r < quorum.n, text)


def _writes_survive(quorum: QuorumConfig, nodes: int | None, dc_limit: str) -> Guarantee:
    n, r, w = quorum.n, quorum.r, quorum.w
    needed = _required(WriteKind.OVERWRITE, quorum)
    has_fallbacks = _has_fallbacks(quorum, nodes)
    if needed > w:
        blind = _describe_tolerance("Writes with `--context` or `--blind`", n, w)
        text = f"{_describe_tolerance('Plain writes', n, needed)} {blind}"
    elif has_fallbacks:
        text = (
            f"Writes need any {pluralize(w, 'healthy node')}{dc_limit}, because fallback nodes "
            "replace unreachable replicas, though not slow ones."
        )
    else:
        text = _describe_tolerance("Writes", n, w)
    if quorum.mode == "sloppy" and r > w:
        text += " A plain write that cannot reach R replicas can miss a version."
    return Guarantee("writes_survive_a_failure", needed < n or has_fallbacks, text)


def _disk_loss(quorum: QuorumConfig) -> Guarantee:
    w = quorum.w
    if w == 1:
        text = "An acknowledged write can be lost with a single disk, because W = 1."
    else:
        text = f"An acknowledged write survives the loss of {pluralize(w - 1, 'disk')}."
    return Guarantee("acknowledged_writes_survive_a_lost_disk", w > 1, text)


def _power_loss(durability: str) -> Guarantee:
    is_synced = durability == "fsync"
    power = "and" if is_synced else "but not"
    text = f"With durability={durability}, a write survives kill -9 {power} a power failure."
    return Guarantee("acknowledged_writes_survive_power_loss", is_synced, text)


def _monotonic_reads(quorum: QuorumConfig) -> Guarantee:
    options = "--repair blocking" + ("" if quorum.mode == "strict" else " --mode strict")
    text = f"Reads are not monotonic, except with `{options}`."
    return Guarantee("monotonic_reads", False, text)
