"""Tests that every client derives its methods from the definitions in `operations`."""

import inspect
import pydoc

import msgspec
import pytest

import kvctl
from kvctl.client import operations
from kvctl.client.operations import DELETE, GET, PUT, Operation, Support
from tests.unit.client.test_async_client import report_replication_factor

OPERATIONS = [value for value in vars(operations).values() if isinstance(value, Operation)]
every_operation = pytest.mark.parametrize("operation", OPERATIONS, ids=lambda each: each.name)

EXAMPLES = {
    **{"r": 3, "w": 3, "mode": "strict", "level": "each", "via": "n2", "timeout_s": 50},
    **{"repair": "blocking", "explain": True, "blind": True, "ttl_s": 5, "expires_ms": 5},
    **{"if_revision": 7, "if_value": b"old", "if_absent": True, "allow_stale": True},
}
"""A value other than the default for each option. A context comes from a real write."""


@every_operation
@pytest.mark.parametrize("kind", [kvctl.Client, kvctl.AsyncClient, kvctl.Batch])
def test_help_shows_every_option_with_its_default_and_description(kind, operation) -> None:
    method = getattr(kind, operation.name)
    parameters = inspect.signature(method).parameters
    text = pydoc.plain(pydoc.render_doc(method))
    assert "**" not in text
    for name, default in operation.defaults.items():
        assert parameters[name].kind is inspect.Parameter.KEYWORD_ONLY
        assert parameters[name].default == default
        assert f"\n        {name}: " in text, name
    assert inspect.iscoroutinefunction(method) == (kind is kvctl.AsyncClient)


@every_operation
def test_every_option_changes_the_request(cluster, operation, monkeypatch) -> None:
    monkeypatch.setattr("kvctl.client.zmq_transport.monotonic", lambda: 1000.0)
    client = cluster.client(dc="aab")
    examples = {**EXAMPLES, "context": client.put("k", "v").context}
    client.batch()  # Fetch the topology.

    client._builder.linearizable_prefixes = (b"k",)
    argument = {"increment": 1, "set_add": ["a"], "set_remove": ["a"]}.get(operation.name, b"v")

    def build(**options):
        pending = client._builder.build(operation, "k", argument, options)
        fields = msgspec.structs.asdict(pending.request) | {"id": 0, "sequence": 0}
        return fields, pending.via, getattr(pending, "allow_stale", None)

    assert build(**operation.defaults) == build()
    for name in operation.defaults:
        assert build(**{name: examples[name]}) != build(), name


def test_repeated_options_are_validated_for_each_operation(cluster) -> None:
    client = cluster.client()
    client.put("k", "v", ttl_s=None)
    with pytest.raises(TypeError, match="'ttl_s'"):
        client.delete("k", ttl_s=None)
    client.put("k", "v", ttl_s=1)
    with pytest.raises(kvctl.InvalidRequestError, match="not bool"):
        client.put("k", "v", ttl_s=True)


def test_a_repeated_quorum_name_follows_the_replication_factor(cluster) -> None:
    client = cluster.client()
    client.remember(1)

    def quorums():
        client.put("k", "v", w="all")
        [write] = client.remembered
        client.get("k", r="all")
        return write.request.w, client.remembered[0].request.r

    client.batch()  # Fetch the topology.
    assert quorums() == (3, 3)
    report_replication_factor(cluster, 5)
    client.set_quorum(r=1, w=1, mode="strict")  # Fetch it again.
    assert quorums() == (5, 5)


def test_an_unknown_option_is_a_type_error_even_if_it_is_none(cluster) -> None:
    client = cluster.client()
    with client.batch() as batch:
        for target in (client, batch):
            with pytest.raises(TypeError, match=r"put\(\) got an unexpected keyword argument 'r'"):
                target.put("k", "v", r=None)
            with pytest.raises(TypeError, match="'ttl_s'"):
                target.delete("k", ttl_s=None)
            with pytest.raises(TypeError, match="'w'"):
                target.get("k", w=None)
    assert not cluster.store.objects


def test_a_store_rejects_what_it_does_not_list() -> None:
    support = Support("the store", {GET: "", PUT: "w"})
    support.validate(PUT, {**PUT.defaults, "w": 2})
    with pytest.raises(kvctl.InvalidRequestError, match="does not support `ttl_s` in `put`"):
        support.validate(PUT, {"ttl_s": 0})
    with pytest.raises(kvctl.InvalidRequestError, match="does not support `delete`"):
        support.validate(DELETE, {})
