"""Tests for get and put results, as Python objects and as JSON."""

import pytest

from kvctl.client.results import GetResult, PutResult, encode_value
from kvctl.errors import ConflictError
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    Sibling,
    StoredObject,
    encode_context,
    encode_object,
    put_version,
)
from kvctl_node.protocol.client_messages import PutDone
from tests.support.contexts import includes


def make_get_result(stored: StoredObject) -> GetResult:
    metadata = {"coordinator": "n1", "replied": ("n1", "n3"), "degraded": True}
    return GetResult(b"k", encode_object(stored), cluster_id="c1", **metadata)


def stored_with(*siblings: Sibling) -> StoredObject:
    """Return an object whose causal context covers its siblings."""
    context = EMPTY_CONTEXT
    for sibling in siblings:
        context = context.with_dot(sibling.actor, sibling.counter, 1)
    return StoredObject(context, siblings)


def decode_context_token(token: str) -> CausalContext:
    return decode_token(token_from_text(token), cluster_id="c1", key=b"k")


def test_get_json_has_exactly_the_documented_fields() -> None:
    values = {"n1#1": "zwölf".encode(), "n2#1": b"\xff", "n3#1": None}
    stored = stored_with(*(Sibling(actor, 1, value) for actor, value in values.items()))
    document = make_get_result(stored).to_json()
    assert decode_context_token(document.pop("context")) == stored.context
    clock = [["n1", 1], ["n2", 1], ["n3", 1]]
    assert document.pop("siblings") == [
        {"value": "zwölf", "enc": "utf-8", "version": clock, "dot": ["n1", 1], "deleted": False},
        {"value": "/w==", "enc": "base64", "version": clock, "dot": ["n2", 1], "deleted": False},
        {"value": None, "enc": "utf-8", "version": clock, "dot": ["n3", 1], "deleted": True},
    ]
    metadata = {"coordinator": "n1", "replied": ["n1", "n3"], "degraded": True}
    assert document == {"key": "k", "found": True, "type": "value", **metadata}


def test_get_json_for_a_missing_key_has_the_same_shape_and_an_explanation() -> None:
    document = GetResult(b"k", b"", cluster_id="c1", explanation={"replicas": []}).to_json()
    assert (document["found"], document["siblings"]) == (False, [])
    assert document["explanation"] == {"replicas": []}
    assert decode_context_token(document["context"]) == EMPTY_CONTEXT


def test_put_json_has_exactly_the_documented_fields() -> None:
    context = CausalContext((("n1#1", 2, 5), ("n1#3", 1, 6), ("n2#1", 4, 7)))
    reply = PutDone(
        9, encode_context(context), 1, "n1", ("n1", "n4"), hinted={"n4": "n3"}, degraded=True
    )
    document = PutResult(b"k", reply, cluster_id="c1").to_json()
    assert decode_context_token(document.pop("context")) == context
    assert document == {
        "key": "k",
        "version": [["n1", 3], ["n2", 4]],
        "siblings": 1,
        "coordinator": "n1",
        "acked": ["n1", "n4"],
        "hinted": {"n4": "n3"},
        "degraded": True,
    }


@pytest.mark.parametrize(
    ("requests", "shown"),
    [
        ([(7, 3), (7, 3)], 1),  # a retry of the first
        ([(7, 3), (7, 4), (8, 3)], 3),
        ([(0, 0), (0, 0)], 2),  # siblings without a request ID are never merged
    ],
)
def test_siblings_from_a_retried_request_are_deduplicated(
    requests: list[tuple[int, int]], shown: int
) -> None:
    siblings = [
        Sibling(f"n{node}#1", 1, b"v", client=client, sequence=sequence)
        for node, (client, sequence) in enumerate(requests, 1)
    ]
    result = make_get_result(stored_with(*siblings))
    assert [version.dot for version in result.siblings] == [
        (f"n{node}", 1) for node in range(1, shown + 1)
    ]
    if shown == 1:
        assert result.value == b"v"
    else:
        with pytest.raises(ConflictError):
            _ = result.value


def test_all_tombstones_read_as_not_found_with_a_context_that_covers_them() -> None:
    stored = stored_with(Sibling("n1#1", 1, None), Sibling("n2#1", 1, None))
    result = make_get_result(stored)
    assert not result.found
    assert result.value is None
    assert result.siblings == ()
    assert includes(decode_context_token(result.context), stored.context)


def test_tombstone_concurrent_with_a_value_is_a_conflict() -> None:
    result = make_get_result(stored_with(Sibling("n1#1", 1, b"v"), Sibling("n2#1", 1, None)))
    assert result.found
    assert [(sibling.value, sibling.deleted) for sibling in result.siblings] == [
        (b"v", False),
        (None, True),
    ]
    with pytest.raises(ConflictError):
        _ = result.value


def test_displayed_dots_are_unique_across_actor_epochs() -> None:
    first, _ = put_version(EMPTY_OBJECT, b"a", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=1)
    both, _ = put_version(first, b"b", actor="n1#4", seen=EMPTY_CONTEXT, stamp_ms=2)
    versions = {(sibling.value, sibling.dot) for sibling in make_get_result(both).siblings}
    assert versions == {(b"a", ("n1", 1)), (b"b", ("n1", 2))}


@pytest.mark.parametrize("text", ["", "\x00\x01"])
def test_an_empty_value_and_control_characters_are_text(text: str) -> None:
    assert encode_value(text.encode()) == (text, "utf-8")
