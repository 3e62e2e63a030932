"""What a view alone says about one key: its place on the ring, and what was observed of it."""

from __future__ import annotations

from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.key_log import KeyLog
from kvctl.analysis.range_strip import RangeStrip
from kvctl.dashboard.model.ring_walk import strip_around
from kvctl.dashboard.model.surveyed_view import SurveyedView
from kvctl_node.errors import InvalidRequestError
from kvctl_node.ring.partitioner import hash_of


class KeyPlace(NamedTuple):
    """A key's place on the ring."""

    description: str
    """The key's token and range, or the reason why they are unknown."""
    replicas: tuple[str, ...] = ()
    strip: RangeStrip | None = None


_UNKNOWN = KeyPlace("no node has reported the ring yet")


def place_key(view: ClusterView, key: str) -> KeyPlace:
    """Locate `key` on the ring of either engine."""
    if view.ring is None or view.is_ring_placeholder:
        return _UNKNOWN
    if isinstance(view, SurveyedView):
        return _place_in_survey(view, key)
    index, digits = view.ring.partition_of(key.encode()), f"{hash_of(key.encode())[0]:016x}"
    description = _describe(f"0x{digits[:4]}…{digits[-4:]}", index, view.ring.partitions)
    return KeyPlace(description, view.ring.owners[index], strip_around(view, index))


def _place_in_survey(view: SurveyedView, key: str) -> KeyPlace:
    survey = view.surveys[-1]
    if survey.ring is None:
        return _UNKNOWN
    try:
        place = survey.ring.locate(key.encode())
    except InvalidRequestError as error:  # The key does not fit the keyspace's tables.
        return KeyPlace(error.message)
    if not place.primaries:
        return KeyPlace(f"token {place.token} has no replicas")
    owners = [token_range.replicas for token_range in survey.ranges]
    description = _describe(str(place.token), place.partition, len(owners))
    return KeyPlace(description, tuple(place.primaries), RangeStrip(owners, place.partition))


def _describe(token: str, index: int, ranges: int) -> str:
    return f"token {token} is in range {index} of {ranges:,}"


def scanned_conflict(view: ClusterView, key: str) -> KeyConflict | None:
    """Return the siblings that the latest scan found for `key`, if any."""
    conflicts = view.siblings.keys if view.siblings else ()
    return next((conflict for conflict in conflicts if conflict.key == key), None)


def observed_history(view: ClusterView, key: str) -> list[tuple[int, str]]:
    """Return the recent requests and replication events of `key`. A view keeps no write events."""
    log = KeyLog(key)
    for event in view.events:
        log.add(event)
    requests = [
        (item.at_ms, f"{item.coordinator} coordinated a {item.op} (outcome: {item.outcome}).")
        for item in view.operations
        if item.key == key
    ]
    return sorted([*requests, *log.entries()], key=lambda entry: entry[0])
