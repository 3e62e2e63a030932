"""Tests that a read combines the siblings of a counter or a set, and never shows one of them."""

import copy
import pickle

import pytest

import kvctl
from kvctl.client.results import (
    GetResult,
    IncrementResult,
    KeyOnlyResult,
    PutResult,
    SetResult,
    make_version,
)
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import decode_token, token_from_text
from kvctl_node.causality.crdt import Updater
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    encode_context,
    encode_object,
    merge_objects,
    put_version,
)
from kvctl_node.protocol.client_messages import PutDone


def counter(actor, by, stored=EMPTY_OBJECT, expires_ms=None):
    return Updater(stored, actor, 1, expires_ms).increment(by).stored


def elements(actor, *added):
    return Updater(EMPTY_OBJECT, actor, 1, None).add(added, bytes_max=100).stored


def put(actor, value, stored=EMPTY_OBJECT, seen=EMPTY_CONTEXT):
    return put_version(stored, value, actor=actor, seen=seen, stamp_ms=1)[0]


def read(*objects, kind=GetResult):
    merged = EMPTY_OBJECT
    for stored in objects:
        merged = merge_objects(merged, stored)
    return kind(b"k", encode_object(merged), cluster_id="c")


def test_subtotals_are_one_version_even_beside_a_tombstone() -> None:
    result = read(counter("n1#1", 7), counter("n1#2", 1), counter("n2#1", -2), put("n3#1", None))
    assert (result.type, result.total, result.value, result.values) == ("counter", 6, b"6", (b"6",))
    [version] = result.siblings
    assert (version.type, version.total, version.value) == ("counter", 6, b"6")
    assert version.parts == ((("n1", 1), b"7"), (("n1", 2), b"1"), (("n2", 1), b"-2"))


def test_a_set_has_sorted_elements_and_no_single_value() -> None:
    result = read(elements("n1#1", b"b", b""), elements("n2#1", b"b", b"a"))
    [version] = result.siblings
    assert result.type == "set" and result.elements == version.elements == (b"", b"a", b"b")
    assert [dot for dot, element in version.parts if element == b"b"] == [("n1", 1), ("n2", 1)]
    for holder, name in [
        (result, "value"),
        (result, "values"),
        (result, "total"),
        (version, "value"),
    ]:
        with pytest.raises(kvctl.WrongTypeError):
            getattr(holder, name)


def test_one_binary_element_makes_all_of_them_base64() -> None:
    [version] = read(elements("n1#1", b"a", b"\xff")).to_json()["siblings"]
    assert (version["value"], version["enc"], version["elements"]) == (
        None,
        "base64",
        ["YQ==", "/w=="],
    )


def test_different_types_conflict() -> None:
    result = read(counter("n1#1", 1), counter("n2#1", 2), elements("n3#1", b"a"), put("n4#1", b"v"))
    assert [version.type for version in result.siblings] == ["counter", "set", "value"]
    assert result.type is None and result.siblings[0].total == 3
    for name in ("value", "total", "elements"):
        with pytest.raises(kvctl.ConflictError):
            getattr(result, name)


def test_a_missing_key_is_zero_or_empty_but_a_plain_value_is_neither() -> None:
    assert (read().total, read().elements) == (0, ())
    for name in ("total", "elements"):
        with pytest.raises(kvctl.WrongTypeError):
            getattr(read(put("n1#1", b"5")), name)


@pytest.mark.parametrize(("other_ms", "expected"), [(90, 90), (None, None)])
def test_a_counter_expires_with_its_last_subtotal(other_ms, expected) -> None:
    result = read(counter("n1#1", 1, expires_ms=50), counter("n2#1", 1, expires_ms=other_ms))
    assert result.siblings[0].expires_ms == expected


def test_a_keys_only_scan_has_the_type_but_no_total() -> None:
    result = read(counter("n1#1", 5), kind=KeyOnlyResult)
    assert (result.type, result.value, result.siblings[0].total) == ("counter", b"", None)
    with pytest.raises(kvctl.InvalidRequestError, match="keys-only"):
        _ = result.total


def test_keeping_a_counter_does_not_count_a_concurrent_increment_twice() -> None:
    before = counter("n1#1", 5)
    conflict = merge_objects(put("n1#1", b"v", before), elements("n2#1", b"a", b"b"))
    token = token_from_text(read(conflict).context_except("counter"))
    resolved = put("n3#1", None, conflict, decode_token(token, cluster_id="c", key=b"k"))
    assert read(resolved).total == 5
    assert read(resolved, counter("n4#1", 1, before)).total == 6
    resolved.check_invariants()


def versions():
    return [
        make_version(b"v", [("n1", 1)], ("n1", 1), 5000),
        *read(counter("n1#1", 7, expires_ms=5000), counter("n2#1", 1, expires_ms=6000)).siblings,
        *read(elements("n1#1", b"a")).siblings,
    ]


def test_replacing_a_field_of_a_version_keeps_its_expiry_and_type() -> None:
    for version in versions():
        for replace in (version._replace, version.__replace__):
            changed = replace(dot=("n9", 9))
            assert changed.to_json() == {**version.to_json(), "dot": ["n9", 9]}
            assert changed.parts == version.parts


def test_replacing_the_total_of_a_counter_discards_its_subtotals() -> None:
    changed = versions()[1]._replace(value=b"3")
    assert (changed.total, changed.expires_ms, changed.parts) == (3, 6000, ())
    assert "by_expiry" not in changed.to_json()


def test_results_survive_copying_and_pickling() -> None:
    reply = PutDone(1, encode_context(EMPTY_CONTEXT), 1, "n1", ("n1",), {}, False, result=2)
    for result in (
        *versions(),
        read(counter("n1#1", 7, expires_ms=5000), put("n2#1", b"v")),
        read(elements("n1#1", b"a"), kind=KeyOnlyResult),
        *(
            kind(b"k", reply, cluster_id="c", failover_dc="a")
            for kind in (PutResult, IncrementResult, SetResult)
        ),
    ):
        document = result.to_json()  # This also fills the result's caches.
        for clone in (copy.copy(result), copy.deepcopy(result), pickle.loads(pickle.dumps(result))):
            assert (type(clone), clone.to_json()) == (type(result), document)
