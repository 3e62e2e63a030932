"""Tests for the encoding of a partition map."""

import mmh3
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl_node.errors import ProtocolError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from tests.support.placing import first_ring
from tests.unit.node.ring.ring_strategies import (
    PROPERTY_SETTINGS,
    clusters,
    equal_nodes,
    partition_counts,
)

DOCUMENT = first_ring(equal_nodes(5), partitions=64, n=3).to_document()
SMALL = PartitionMap(1, NO_PREVIOUS, ("n1", "n2", "n3"), (("n1", "n2"), ("n2", "n3")))


@pytest.mark.slow
@PROPERTY_SETTINGS
@given(clusters(), partition_counts)
def test_document_round_trips(cluster: tuple[list[RingNode], int], partitions: int) -> None:
    nodes, n = cluster
    ring = first_ring(nodes, partitions=partitions, n=n)
    decoded = PartitionMap.from_document(ring.to_document())
    assert (decoded, hash(decoded), decoded.hash) == (ring, hash(ring), ring.hash)
    assert len(ring.to_document()) < n * partitions + 200, "a byte for each virtual node"


@PROPERTY_SETTINGS
@given(st.integers(0, len(DOCUMENT) * 8 - 1))
def test_flipped_bit_is_detected(bit: int) -> None:
    corrupted = bytearray(DOCUMENT)
    corrupted[bit // 8] ^= 1 << bit % 8
    with pytest.raises(ProtocolError):
        PartitionMap.from_document(bytes(corrupted))


@PROPERTY_SETTINGS
@given(st.binary(max_size=60), st.integers(0, 40))
def test_garbage_with_valid_checksum_is_rejected_or_canonical(tail: bytes, kept: int) -> None:
    body = DOCUMENT[:kept] + tail
    document = body + mmh3.mmh3_32_uintdigest(body).to_bytes(4, "big")
    try:
        decoded = PartitionMap.from_document(document)
    except ProtocolError:
        return
    assert decoded.to_document() == document


@pytest.mark.parametrize(
    "changes",
    [
        {"epoch": 0},
        {"epoch": 2},
        {"previous_hash": b"p" * 16},
        {"members": ("n2", "n1", "n3")},
        {"members": ("n1", "n2", "N3"), "owners": (("n1", "n2"),) * 2},
        {"owners": (("n1", "n2"), ("n3", "n3"))},
        {"owners": (("n1",), ("n2", "n3"))},
        {"owners": (("n1", "n2", "n3", "n1"),) * 2},
    ],
)
def test_well_formed_document_with_invalid_map_is_rejected(changes: dict[str, object]) -> None:
    assert PartitionMap.from_document(SMALL.to_document()) == SMALL
    with pytest.raises(ProtocolError):
        PartitionMap.from_document(replace(SMALL, **changes).to_document())


def test_newer_format_version_is_rejected() -> None:
    with pytest.raises(ProtocolError, match="version is not 1"):
        PartitionMap.from_document(b"\2" + DOCUMENT[1:])
