"""Tests that batched requests have the same results as requests that are coordinated singly."""

import random
from collections import defaultdict

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.backup_restore import BackupObject, encode_backup_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import ValueType, decode_object, encode_context
from kvctl_node.coordinator.routing import RequestRouter
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, PutDone, PutKind
from kvctl_node.protocol.peer_messages import (
    ReplicaGet,
    ReplicaGetReply,
    ReplicaGets,
    ReplicaPut,
    ReplicaPuts,
    ReplicaSame,
)
from tests.scenarios.frames import KEYS, Tap, gets, send_batch, write_to_one_replica
from tests.scenarios.repair.helpers import position_of, replicas_agree
from tests.scenarios.requests.test_new_keys import NAMES, cluster_state
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

FRAMES = 12
BACKUPS = [
    BackupObject({"n1": 1}, (("n1", 1, b"saved"),)),
    BackupObject({"n1": 4, "n2": 1}, (("n1", 3, b"red"), ("n2", 1, None))),
    BackupObject({"restored": 1}, (("restored", 1, b"7"),), (), (ValueType.COUNTER,)),
    BackupObject({"n1": 1}, (("n1", 2, b"not covered by its clock"),)),
]


def put_with_context(
    cluster: SimulatedCluster, key: str, value: str | BackupObject | None, seen: CausalContext
) -> ClientPut:
    """Return a put, a delete or a restore that supersedes the versions in `seen`."""
    token = encode_token(
        encode_context(seen), cluster_id=cluster.config.cluster_id, key=key.encode()
    )
    if isinstance(value, BackupObject):
        request = cluster.put_request(key, "", kind=PutKind.RESTORE, context=token)
        return replace(request, value=encode_backup_object(value))
    return cluster.put_request(key, value, kind=PutKind.CONTEXT, context=token)


class RandomFrames:
    """A seeded workload of frames that mix every kind of request that can be batched."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        # With a constant latency, the number of messages does not affect any timestamp.
        self.cluster = SimulatedCluster(3, partitions=8, latency_s=(0.001, 0.001))
        self._contexts: dict[str, list[CausalContext]] = defaultdict(lambda: [EMPTY_CONTEXT])

    def run(self) -> list[object]:
        """Return the replies and the state of all nodes after each frame."""
        cluster, rng = self.cluster, self._rng
        outcomes: list[object] = []
        for _ in range(FRAMES):
            if rng.random() < 0.3:
                write_to_one_replica(cluster, rng.choice(NAMES), rng.choice(KEYS), b"stray")
            if rng.random() < 0.3:
                frame: list[ClientGet] | list[ClientPut] = gets(cluster, *rng.sample(KEYS, 4))
            else:
                frame = [self._draw_put() for _ in range(rng.randint(2, 6))]
                # The puts of a frame are concurrent, and a batch stores the overwrites first.
                frame.sort(key=lambda put: put.kind != PutKind.OVERWRITE)
            cluster.send(rng.choice(NAMES), *frame)
            cluster.run_for(0.05)
            for request in frame:
                reply = cluster.replies.pop(request.id)
                # A batch leaves it unknown whether a deleted key had a value.
                outcomes.append(
                    replace(reply, was_absent=False) if type(reply) is PutDone else reply
                )
            outcomes += cluster_state(cluster)
        return outcomes

    def _draw_put(self) -> ClientPut:
        cluster, rng = self.cluster, self._rng
        key, kind = rng.choice(KEYS), rng.choice(list(PutKind)[:4])
        value = rng.choice(["v", "w", None])
        if kind in (PutKind.OVERWRITE, PutKind.BLIND):
            return cluster.put_request(key, value, kind=kind)
        if content := primary_records(cluster, key)[rng.choice(NAMES)]:
            self._contexts[key].append(decode_object(content).context)
        seen = self._contexts[key][-1] if rng.random() < 0.6 else rng.choice(self._contexts[key])
        written = rng.choice(BACKUPS) if kind is PutKind.RESTORE else value
        request = put_with_context(cluster, key, written, seen)
        return request if rng.random() < 0.9 else replace(request, key=b"not the context's key")


@pytest.mark.sample(every=15, ci="all")
@pytest.mark.parametrize("seed", range(60))
def test_batched_and_single_requests_store_the_same_records(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    workload = RandomFrames(seed)
    tap = Tap(workload.cluster)
    batched = workload.run()
    assert tap.kinds[ReplicaPuts]
    monkeypatch.setattr(RequestRouter, "_can_batch", lambda *_: False)
    for single_outcome, batched_outcome in zip(RandomFrames(seed).run(), batched, strict=True):
        assert single_outcome == batched_outcome


@pytest.mark.parametrize("value", ["v", None, BACKUPS[0]], ids=["put", "delete", "restore"])
def test_writes_with_contexts_share_one_message_per_replica(
    cluster: SimulatedCluster, value: str | BackupObject | None
) -> None:
    tap = Tap(cluster)
    frame = [put_with_context(cluster, key, value, EMPTY_CONTEXT) for key in KEYS]
    assert all(isinstance(reply, PutDone) for reply in send_batch(cluster, *frame))
    assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (2, 0)


def test_gets_of_absent_keys_share_one_message_and_one_reply(cluster: SimulatedCluster) -> None:
    tap = Tap(cluster)
    assert [values(reply) for reply in send_batch(cluster, *gets(cluster, *KEYS))] == [[]] * 8
    cluster.run_for(0.1)
    assert (tap.kinds[ReplicaGets], tap.kinds[ReplicaSame]) == (2, 2)
    assert (tap.kinds[ReplicaGet], tap.kinds[ReplicaGetReply]) == (0, 0)


def test_batched_get_finds_key_that_only_its_coordinator_lacks(cluster: SimulatedCluster) -> None:
    write_to_one_replica(cluster, "n2", "b", b"elsewhere")
    cluster.cut.add(("n3", "n1"))
    replies = send_batch(cluster, *gets(cluster, "a", "b"))
    assert [values(reply) for reply in replies] == [[], ["elsewhere"]]
    cluster.heal()
    assert cluster.run_until(lambda: replicas_agree(cluster, "b"))


@pytest.mark.parametrize("name", ["n1", "n2"], ids=["coordinator", "replica"])
@pytest.mark.parametrize("state", ["unverified", "bootstrapping"])
def test_unproven_absence_does_not_count_for_batched_get(
    cluster: SimulatedCluster, name: str, state: str
) -> None:
    partition, _ = position_of(cluster, "b")
    authority = cluster.node(name).parts.authority
    if state == "unverified":
        authority.mark_unverified(b"b")
    else:
        authority.begin_bootstrap([partition])
    cluster.cut.add(("n3", "n1"))
    proven, unproven = send_batch(cluster, *gets(cluster, "a", "b"))
    assert values(proven) == []
    assert failure_kind(unproven) == FailureKind.UNAVAILABLE
