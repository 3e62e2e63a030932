"""Tests for what a view alone says about a key."""

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ConflictScan
from kvctl.dashboard.model.key_facts import observed_history, place_key, scanned_conflict
from kvctl.dashboard.model.short_keys import new_traffic_prefix, shorten_key
from kvctl_node.ring.partitioner import hash_of
from tests.dashboard.pages.readers import CART, DELETED_USER
from tests.dashboard.pages.test_survey_pages import survey, view_of
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    event,
    put_observation,
    view_after,
)


def test_a_key_is_placed_by_its_token_once_the_ring_is_known() -> None:
    view = view_after(*all_up())
    place, index = place_key(view, "cart"), view.ring.partition_of(b"cart")
    token = f"{hash_of(b'cart')[0]:016x}"
    assert (place.token, place.strip.subject) == (f"0x{token[:4]}…{token[-4:]}", index)
    assert place.replicas == view.ring.owners[index]
    for unknown in (replace(view, ring=None), replace(view, is_ring_placeholder=True)):
        assert place_key(unknown, "cart") == "no node has reported the ring yet"


def test_cassandra_places_a_key_with_its_own_partitioner() -> None:
    place = place_key(view_of(survey(0, 0), survey(1, 0)), "ab")
    assert (place.token, place.strip.subject, len(place.strip.owners)) == ("2", 2, 3)
    assert place.replicas == ("n3", "n1", "n2")


def test_only_the_siblings_requests_and_events_of_the_key_are_returned() -> None:
    view = view_after(
        *all_up(),
        put_observation("user:1", BEGAN_MS + 100),
        put_observation("cart:7", BEGAN_MS + 200),
        event("n2", 1, "keys_repaired", at_ms=BEGAN_MS + 300, peer="n3", count=1, keys=["user:1"]),
        put_observation("user:1", BEGAN_MS + 400),
    )
    history = observed_history(view, "user:1")
    assert [(at_ms - BEGAN_MS, "put" in text) for at_ms, text in history] == [
        (100, True),
        (300, False),
        (400, True),
    ]
    assert scanned_conflict(view, "user:1") is None
    view = replace(view, siblings=ConflictScan(BEGAN_MS, (CART, DELETED_USER)))
    assert [scanned_conflict(view, key) for key in ("user:1", "other")] == [DELETED_USER, None]


def test_a_traffic_key_loses_its_prefix_only_if_it_does_not_fit() -> None:
    key = f"{new_traffic_prefix()}21"
    assert (shorten_key(key, len(key)), shorten_key(key, len(key) - 1)) == (key, "traffic~21")
