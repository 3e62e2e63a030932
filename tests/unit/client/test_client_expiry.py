"""Tests for how the client validates an expiry, derives it from a TTL and reuses it in retries."""

import math
from typing import Any

import pytest

from kvctl.client.results import GetResult
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object, put_version
from kvctl_node.errors import FailureKind, InvalidRequestError
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, Failed
from tests.unit.client.scripted_node import Hangup, ScriptedCluster, ScriptedNode

DAY_MS = 86_400_000


@pytest.mark.parametrize(
    "options",
    [
        *({"ttl_s": ttl_s} for ttl_s in (0, -1, math.nan, math.inf, "10s", True)),
        *({"expires_ms": expires_ms} for expires_ms in (0, 1.5, 1 << 64)),
        {"ttl_s": 1, "expires_ms": 1},
    ],
)
def test_an_invalid_expiry_is_not_sent(cluster: ScriptedCluster, options: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequestError):
        cluster.client().put("k", "v", **options)
    assert not cluster.received(ClientPut)


@pytest.mark.parametrize("may_be_applied", [False, True])
def test_a_ttl_follows_a_clock_correction_until_an_attempt_may_have_been_applied(
    cluster: ScriptedCluster, may_be_applied: bool
) -> None:
    puts: list[ClientPut] = []

    def respond(node: ScriptedNode, put: Any) -> ClientReply:
        puts.append(put)
        if may_be_applied and len(puts) == 1:
            raise Hangup
        if len(puts) == 1 + may_be_applied:
            return Failed(put.id, FailureKind.UNAVAILABLE, "late", "", put.started_ms + DAY_MS)
        return node.respond(put)

    cluster.script(respond)
    cluster.client().put("k", "v", ttl_s=10, blind=True)
    first, *_, last = puts
    assert last.expires_ms == last.started_ms + 10_000
    if may_be_applied:
        # A real node rejects this retry, instead of applying it twice or storing it expired.
        assert last.started_ms == first.started_ms
        assert last.deadline_ms <= last.expires_ms
    else:
        assert last.started_ms - first.started_ms > DAY_MS / 2


@pytest.mark.parametrize("expires_ms", [None, 1234])
def test_a_version_reports_its_expiry_and_still_has_four_fields(expires_ms: int | None) -> None:
    stored, _ = put_version(
        EMPTY_OBJECT, b"v", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=1, expires_ms=expires_ms
    )
    (version,) = GetResult(b"k", encode_object(stored), cluster_id="c").siblings
    assert version == (b"v", False, [("n1", 1)], ("n1", 1))
    assert version.expires_ms == expires_ms
    assert version.to_json().get("expires_ms", "absent") == (expires_ms or "absent")
