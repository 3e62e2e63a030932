"""Tests for the routing, conditions and failures of requests for linearizable keys."""

import asyncio
from contextlib import ExitStack, closing

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.engine.config_diff import PREFIXES_HINT
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.causality.register import Proposal
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import LINEARIZABLE_HINT, NOT_LINEARIZABLE, FailureKind
from kvctl_node.protocol.client_messages import ClientConditionalPut, ClientGet, ClientPut, Failed
from tests.support.waiting import DEADLINE_S

KEYS = [b"lock:%d" % number for number in range(8)]


@pytest.fixture
def connect(cluster):
    """Return a function that creates a client of a cluster in which `lock:` is linearizable."""
    with ExitStack() as clients:

        def create(kind=kvctl.Client, dcs="", **options):
            config = replace(cluster.config(dc=dcs), linearizable=("lock:",))
            client = kind(config, cluster.keys_dir, timeout_s=DEADLINE_S, **options)
            return clients.enter_context(closing(client))

        yield create


@pytest.fixture(autouse=True)
def patient_handshakes(monkeypatch):
    """Keep a slow handshake on a busy machine from moving a request to another node."""
    for module in ("routing", "timeouts"):
        monkeypatch.setattr(f"kvctl.client.{module}.CONNECT_TIMEOUT_S", DEADLINE_S)
    monkeypatch.setattr("kvctl.client.topology_refresh.CHECK_INTERVAL_S", DEADLINE_S)


def misrouted(cluster):
    return [
        request
        for node in cluster.nodes.values()
        for request in node.requests
        if node is not cluster.replicas_for(request.key)[0]
    ]


def test_the_first_request_of_a_client_goes_to_the_first_primary(cluster, connect) -> None:
    for key in KEYS:
        connect().put(key, "v")
        connect().get(key)
        asyncio.run(connect(kvctl.AsyncClient).delete(key))
    assert len(cluster.received(ClientPut)) == 2 * len(KEYS)
    assert not misrouted(cluster)


def test_a_batch_never_leaves_a_busy_first_primary(cluster, connect) -> None:
    client = connect()
    context = client.get(KEYS[0]).context
    with client.batch() as batch:
        batch.put_all([(KEYS[0], "v")] * 200, context=context)
        batch.get_all([KEYS[0]] * 200)
    assert batch.failed == 0 and len(cluster.received(ClientGet)) == 201
    assert not misrouted(cluster)


def test_the_second_primary_takes_over_from_a_dead_one(cluster, connect) -> None:
    first, second, _ = cluster.replicas_for(KEYS[0])
    first.stop()
    assert {connect().get(KEYS[0]).coordinator for _ in range(6)} == {second.name}


def test_client_defaults_apply_only_to_other_keys(cluster, connect) -> None:
    client = connect(dcs="aab", dc="b", level="local")
    for key in KEYS:
        client.put(key, "v")
        client.get(key)
    assert not misrouted(cluster)
    assert {request.w for request in cluster.received(ClientPut)} == {0}
    assert {request.r for request in cluster.received(ClientGet)} == {0}
    client.put("plain", "v")
    client.put(KEYS[0], "v", level="local")  # An explicit level is for the node to reject.
    local = [put.key for put in cluster.received(ClientPut) if put.w == ConsistencyLevel.LOCAL]
    assert sorted(local) == [KEYS[0], b"plain"]


@pytest.mark.parametrize("condition", [{"if_absent": True}, {"if_revision": 0}, {"if_value": ""}])
def test_a_condition_on_a_plain_key_is_never_sent(cluster, connect, condition) -> None:
    client = connect()
    assert client.is_linearizable("lock:a") and not client.is_linearizable(b"plain")
    with pytest.raises(kvctl.InvalidRequestError) as failure:
        client.put("plain", "v", **condition)
    assert (failure.value.message, failure.value.hint) == (NOT_LINEARIZABLE, LINEARIZABLE_HINT)
    assert LINEARIZABLE_HINT.startswith(str(PREFIXES_HINT))  # That of `config set`.
    assert not cluster.received(ClientPut)


@pytest.mark.parametrize(
    "options",
    [
        {"if_revision": -1},
        {"if_revision": 1 << 64},
        {"if_revision": True},
        {"if_revision": "3"},
        {"if_value": 3},
        {"if_absent": True, "if_revision": 3},
        {"if_absent": True, "if_value": "v"},
        {"if_absent": True, "blind": True},
        {"if_value": "v", "context": "token"},
    ],
    ids=str,
)
def test_an_invalid_condition_is_never_sent(cluster, connect, options) -> None:
    with pytest.raises(kvctl.InvalidRequestError):
        connect().put(KEYS[0], "v", **options)
    assert not cluster.received(ClientPut)


def test_a_condition_and_a_ttl_travel_together(cluster, connect) -> None:
    connect().put(KEYS[0], "v", if_absent=True, ttl_s=30)
    [sent] = cluster.received(ClientConditionalPut)
    assert (sent.if_revision, sent.expires_ms) == (0, sent.started_ms + 30_000)


@pytest.mark.parametrize(
    ("current", "expected"),
    [
        (encode_object(Proposal(9, 7, b"old", (1, 1), 1).client_view()), (b"old", 7)),
        (b"", (None, 0)),
    ],
    ids=["exists", "missing"],
)
def test_a_failed_condition_reports_the_current_state(cluster, connect, current, expected) -> None:
    kind = FailureKind.CONDITION_FAILED
    cluster.script(lambda _, request: Failed(request.id, kind, "no", current=current))
    with pytest.raises(kvctl.ConditionFailedError) as failure:
        connect().delete(KEYS[0], if_revision=3)
    assert (failure.value.value, failure.value.revision) == expected
    assert len(cluster.received(ClientPut)) == 1


def test_a_failed_retry_is_unknown_and_not_safe_to_repeat(cluster, connect) -> None:
    cluster.reject(FailureKind.CONDITION_FAILED)
    cluster.replicas_for(KEYS[0])[0].hang_up()
    with pytest.raises(kvctl.IndeterminateError) as failure:
        connect().put(KEYS[0], "v", if_absent=True)
    assert "safe" not in failure.value.hint and "condition" in failure.value.hint
    assert sorted(request.attempt for request in cluster.received(ClientPut)) == [0, 1]


def test_only_a_linearizable_key_has_a_revision_when_it_is_missing(connect) -> None:
    client = connect()
    assert (client.get(KEYS[0]).revision, client.get("plain").revision) == (0, None)


@pytest.mark.parametrize("arguments", [("put", "v"), ("increment",), ("get",)], ids=str)
def test_a_busy_key_gets_the_rest_of_the_timeout_on_one_node(cluster, connect, arguments) -> None:
    cluster.script(lambda _, request: Failed(request.id, FailureKind.UNAVAILABLE, "", busy=True))
    with pytest.raises(kvctl.UnavailableError):
        getattr(connect(), arguments[0])(KEYS[0], *arguments[1:])
    assert not misrouted(cluster)
    first, last = cluster.replicas_for(KEYS[0])[0].requests
    if isinstance(last, ClientGet):
        assert 0 < first.attempt_ms < last.attempt_ms
    else:
        assert last.attempt == 0
        assert last.deadline_ms - first.started_ms == pytest.approx(DEADLINE_S * 1000, abs=500)


def test_an_overloaded_first_primary_is_retried_until_it_has_room(cluster, connect) -> None:
    first = cluster.replicas_for(KEYS[0])[0]

    def respond(_, request):
        if len(first.requests) <= 3:
            return Failed(request.id, FailureKind.OVERLOADED, "", busy=True)
        return Failed(request.id, FailureKind.CONDITION_FAILED, "")

    cluster.script(respond)
    with pytest.raises(kvctl.ConditionFailedError):
        connect().put(KEYS[0], "v", if_absent=True)
    assert not misrouted(cluster)
    assert [request.attempt for request in first.requests] == [0] * 4
