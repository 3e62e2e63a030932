"""What a view alone says about one key: its place on the ring, and what was observed of it."""

from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.diagrams.range_strip import RangeStrip
from kvctl.analysis.keys.key_log import KeyLog
from kvctl.dashboard.model.ring_walk import strip_around
from kvctl.dashboard.model.surveyed_view import SurveyedView
from kvctl_node.errors import InvalidRequestError
from kvctl_node.ring.partitioner import hash_of


class KeyPlace(NamedTuple):
    """A key's place on the ring."""

    token: str
    strip: RangeStrip
    """The table of replicas, whose subject is the key's range."""

    @property
    def replicas(self) -> tuple[str, ...]:
        return self.strip.owners[self.strip.subject]


_NO_RING = "no node has reported the ring yet"


def place_key(view: ClusterView, key: str) -> KeyPlace | str:
    """Locate `key` on the ring of either engine, or return the reason why its place is unknown."""
    if view.ring is None or view.is_ring_placeholder:
        return _NO_RING
    if isinstance(view, SurveyedView):
        return _place_in_survey(view, key)
    index, digits = view.ring.partition_of(key.encode()), f"{hash_of(key.encode())[0]:016x}"
    return KeyPlace(f"0x{digits[:4]}…{digits[-4:]}", strip_around(view, index))


def _place_in_survey(view: SurveyedView, key: str) -> KeyPlace | str:
    survey = view.surveys[-1]
    if survey.ring is None:
        return _NO_RING
    try:
        place = survey.ring.locate(key.encode())
    except InvalidRequestError as error:  # The key does not fit the keyspace's tables.
        return error.message
    if not place.primaries:
        return f"token {place.token} has no replicas"
    owners = [token_range.replicas for token_range in survey.ranges]
    return KeyPlace(str(place.token), RangeStrip(owners, place.partition))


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
