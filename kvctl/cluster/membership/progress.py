"""The progress of a membership change, assembled from the nodes' reports.

The nodes agree on a sequence of topologies, one per epoch. A change is complete when all nodes use
the newest topology and that topology has no pending ranges.

The amount of data left to stream is an estimate, which assumes that all token ranges hold about the
same number of keys.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kvctl.engine.repair_progress import streaming_progress
from kvctl.schemas.cluster import BlockedBy, ChangesDocument, MovingDocument
from kvctl.text.node_names import sort_names
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.status import StreamingStatus
from kvctl_node.topology.cluster_map import can_decide

if TYPE_CHECKING:
    from kvctl.cluster.state.process_registry import ChangeRecord

ETA_PROGRESS_MIN = 0.05
"""The fraction of its data that a node must have received before its average rate is used.

Key counts are estimates, so the rate is unreliable before that.
"""


def newest_response(responses: Mapping[str, ChangesAnswer]) -> ChangesAnswer | None:
    """Return the response with the highest topology epoch, or None if there are no responses."""
    return responses[best_informed(responses)[0]] if responses else None


def best_informed(responses: Mapping[str, ChangesAnswer]) -> list[str]:
    """Return the responding nodes, starting with those that are sure of the newest topology."""
    return sorted(responses, key=lambda name: (-responses[name].epoch, responses[name].in_doubt))


def voters(known: ChangesAnswer) -> list[str]:
    """Return the members that vote on the next topology, sorted by name."""
    return [
        name
        for name in sorted(known.members)
        if known.standing.get(name) != "joining" and name not in known.lost
    ]


def active_members(known: ChangesAnswer) -> set[str]:
    """Return the members that are not marked as lost."""
    return known.members.keys() - known.lost


def intact_members(responses: Mapping[str, ChangesAnswer]) -> list[str]:
    """Return the members that run on their registered disks, the best informed first."""
    ranked = best_informed(responses)
    return [
        name
        for name in ranked
        if responses[name].uuid == responses[ranked[0]].members.get(name)
        and not responses[name].in_doubt
    ]


def has_quorum(responses: Mapping[str, ChangesAnswer]) -> bool:
    """Return True if the responding nodes can decide the topology after the newest one."""
    newest = newest_response(responses)
    return newest is not None and can_decide(voters(newest), intact_members(responses))


def is_partway(record: ChangeRecord, newest: ChangesAnswer) -> bool:
    """Return True if the recorded change was stopped after only some of its steps."""
    has_stopped = newest.epoch > record.epoch and not newest.pending
    return has_stopped and newest.shares not in ({}, record.shares_before, record.shares_after)


def are_voting(responses: Mapping[str, ChangesAnswer]) -> bool:
    """Return True if a vote on the topology after the newest one is still undecided."""
    epoch = max((response.epoch for response in responses.values()), default=0)
    return any(response.voting and response.epoch == epoch for response in responses.values())


def straggler_notes(responses: Mapping[str, ChangesAnswer]) -> Iterator[str]:
    """Yield a note for each member that has not reported the newest topology of a change."""
    newest = responses[best_informed(responses)[0]]
    for name in sort_names(newest.members.keys() - newest.lost):
        if name not in responses:
            yield f"{name} is not responding; run `kvctl status` to see why"
        elif responses[name].epoch < newest.epoch:
            yield (
                f"{name} has not received the new topology; if it is partitioned, run `kvctl heal`"
            )


def changes_document(
    responses: Mapping[str, ChangesAnswer], names: Sequence[str]
) -> ChangesDocument:
    """Build the output of `kvctl node changes`.

    `responses` must not be empty, and `names` lists all nodes.
    """
    newest = newest_response(responses)
    assert newest is not None
    # One step is complete, and the next step of the same change is about to begin.
    is_between = newest.pending and newest.phase == "stable"
    moving = tuple(_streaming_progress(responses, newest))
    unknown = _unreported_nodes(names, responses, newest) if newest.pending else ()
    is_joiner_unknown = any(newest.standing.get(name) == "joining" for name in unknown)
    return ChangesDocument(
        epoch=newest.epoch,
        phase="between" if is_between else newest.phase,
        nodes=(
            *(document for document, _ in moving),
            *(MovingDocument(name, keys_left=None, bytes_left=None) for name in unknown),
        ),
        blocked_by=tuple(
            BlockedBy(node=name, why=why)
            for name in names
            for why in dict.fromkeys(_blocking_reasons(name, responses, newest))
        ),
        eta_ms=None if is_joiner_unknown else _overall_eta([eta_ms for _, eta_ms in moving]),
    )


def _streaming_progress(
    responses: Mapping[str, ChangesAnswer], newest: ChangesAnswer
) -> Iterator[tuple[MovingDocument, int | None]]:
    """Yield what each pending replica has left to stream, and its ETA in milliseconds.

    The ETA assumes that the rate continues, and is None until enough data has arrived.
    """
    reference = [
        response for response in responses.values() if response.owned and not response.gained
    ]
    reference = reference or [response for response in responses.values() if response.owned]
    partitions = sum(response.owned for response in reference) or 1
    keys_per_range = sum(response.keys + response.tombstones for response in reference) / partitions
    bytes_per_range = sum(response.bytes for response in reference) / partitions
    for name, response in responses.items():
        if response.gaining and response.epoch == newest.epoch:
            status = response.streaming or _estimate_status(response, keys_per_range)
            progress = streaming_progress(name, status, keys_per_range)
            keys_left = (progress.total or 0) - progress.done
            bytes_left = (
                round(keys_left * bytes_per_range / keys_per_range) if keys_per_range else 0
            )
            left_s = progress.left_s if keys_left else 0
            document = MovingDocument(
                name, keys_left, bytes_left, replace(status, keys_total=progress.total)
            )
            yield document, None if left_s is None else round(left_s * 1000)


def _estimate_status(response: ChangesAnswer, keys_per_range: float) -> StreamingStatus:
    """Estimate the progress from a response without `streaming`, as in an old recording."""
    total = round(response.gained * keys_per_range)
    done = max(0, total - max(0, round(response.gaining * keys_per_range - response.arrived)))
    has_rate = done > total * ETA_PROGRESS_MIN and response.since_ms
    return StreamingStatus(
        kind="rebalance" if response.owned else "join",
        partitions=response.gained,
        partitions_copied=response.gained - response.gaining,
        partitions_left=response.gaining,
        keys_done=done,
        keys_total=total,
        keys_per_s=max(1, round(done * 1000 / response.since_ms)) if has_rate else 0,
    )


def _unreported_nodes(
    names: Sequence[str], responses: Mapping[str, ChangesAnswer], newest: ChangesAnswer
) -> tuple[str, ...]:
    """Return the nodes that have not reported their progress for the newest epoch."""
    known = {name for name, response in responses.items() if response.epoch == newest.epoch}
    return tuple(name for name in names if name not in known)


def _overall_eta(etas_ms: Sequence[int | None]) -> int | None:
    """Return the longest ETA, or None if nothing is streaming or any ETA is unknown."""
    known = [eta_ms for eta_ms in etas_ms if eta_ms is not None]
    return max(known) if known and len(known) == len(etas_ms) else None


def _blocking_reasons(
    name: str, responses: Mapping[str, ChangesAnswer], newest: ChangesAnswer
) -> Iterator[str]:
    """Yield the reasons why a node is behind the newest topology or is blocking other nodes."""
    response = responses.get(name)
    if response is None:
        if newest.pending:
            yield "not responding"
    elif name in newest.members and response.uuid != newest.members[name]:
        yield "has a new disk that a majority of the nodes has not registered yet"
    elif response.epoch < newest.epoch:
        yield f"has not received topology epoch {newest.epoch} yet"
    elif response.voting:
        yield "waiting for a majority of the nodes to agree on a topology change"
    for other in responses.values():
        if other.epoch == newest.epoch:
            yield from (blocker.reason for blocker in other.blockers if blocker.node == name)
