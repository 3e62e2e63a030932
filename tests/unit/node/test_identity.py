"""Tests for when a node must start a new actor epoch."""

from typing import Any

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.errors import DataDirectoryError
from kvctl_node.membership.identity import (
    ACTOR_EPOCH_GAP,
    CLUSTER_MAP,
    COMPLETE_PARTITIONS,
    REBUILDING,
    REBUILDING_PARTITIONS,
    NodeIdentity,
    load_partitions,
    mark_clean_stop,
    open_identity,
    store_partitions,
)
from kvctl_node.membership.rebuild_reason import RebuildReason
from tests.unit.node.topology.cluster_maps import founding_map

DEFAULTS: dict[str, Any] = {
    "cluster_id": "shop",
    "name": "n1",
    "durability": "os",
    "boot_id": "boot1",
    "fresh_uuid": "fresh",
    "known_generation": 0,
    "known_actor_epoch": 0,
    "disk_doubt": None,
    "nonce": "nonce",
    "killed_nonce": "nonce",
    "pid": 1,
    "founding_uuid": "founder",
}
POWER_FAILURE = {
    "boot_id": "boot2",
    "disk_doubt": RebuildReason.OLD_COPY,
    "fits_power_failure": True,
}


def start(storage: MemoryStorageEngine, **overrides: Any) -> NodeIdentity:
    return open_identity(storage, **DEFAULTS | overrides)


@pytest.fixture
def storage() -> MemoryStorageEngine:
    return MemoryStorageEngine()


def test_new_storage_starts_at_generation_and_epoch_one(storage: MemoryStorageEngine) -> None:
    identity = start(storage)
    assert (identity.generation, identity.actor_epoch, identity.actor) == (1, 1, "n1#1")
    assert identity.storage_uuid == "founder"
    storage.crash()
    assert start(storage).generation == 2, "the generation is durable before it is announced"


@pytest.mark.parametrize(
    ("then", "uuid", "rebuilds"),
    [
        ({}, "founder", ""),
        ({"boot_id": "boot2"}, "founder", RebuildReason.LOST_COMMITS),
        ({"boot_id": "boot2", "durability": "fsync"}, "founder", ""),
        (POWER_FAILURE | {"durability": "fsync"}, "founder", ""),
        (
            POWER_FAILURE | {"durability": "fsync", "disk_doubt": RebuildReason.LOG_TRUNCATED},
            "fresh",
            RebuildReason.LOG_TRUNCATED,
        ),
        (
            POWER_FAILURE | {"disk_doubt": RebuildReason.LOG_TRUNCATED},
            "founder",
            RebuildReason.LOST_COMMITS,
        ),
        (POWER_FAILURE | {"known_actor_epoch": 3}, "founder", RebuildReason.LOST_COMMITS),
        (POWER_FAILURE | {"known_generation": 2}, "fresh", RebuildReason.OLD_COPY),
        (POWER_FAILURE | {"fits_power_failure": False}, "fresh", RebuildReason.OLD_COPY),
        (POWER_FAILURE | {"boot_id": "boot1"}, "fresh", RebuildReason.OLD_COPY),
        (
            {"disk_doubt": RebuildReason.OLD_COPY, "known_generation": 1},
            "fresh",
            RebuildReason.OLD_COPY,
        ),
        ({"known_generation": 9, "known_actor_epoch": 1}, "fresh", RebuildReason.OLD_COPY),
        ({"known_generation": 1, "known_actor_epoch": 3}, "fresh", RebuildReason.OLD_COPY),
        ({"disk_doubt": RebuildReason.LOG_TRUNCATED}, "fresh", RebuildReason.LOG_TRUNCATED),
    ],
    ids=[
        "restart",
        "host crash",
        "host crash with fsync",
        "outdated marker with fsync",
        "truncated log with fsync",
        "unsynced log tail",
        "unsynced actor epoch",
        "earlier generation after a reboot",
        "restored copy after a reboot",
        "outdated marker without a reboot",
        "restored copy",
        "later generation is known",
        "later epoch is known",
        "truncated log",
    ],
)
def test_restart_detects_stale_disk(
    storage: MemoryStorageEngine, then: dict[str, Any], uuid: str, rebuilds: str
) -> None:
    """A node with a stale disk skips the epochs it may have used and retires its old actors."""
    first = start(storage, durability=then.get("durability", "os"))
    storage.set_metadata(REBUILDING_PARTITIONS, b"\x91\x01")
    restarted = start(storage, **then)
    assert restarted.generation > max(first.generation, then.get("known_generation", 0))
    assert restarted.storage_uuid == uuid
    assert (storage.metadata(REBUILDING) or b"").decode() == rebuilds
    if rebuilds:
        assert restarted.actor_epoch > ACTOR_EPOCH_GAP
        assert restarted.actor_for(first.actor) == restarted.actor
        assert storage.metadata(REBUILDING_PARTITIONS) == b"", "all ranges are rebuilt"
        later = start(storage, **then | {"known_generation": 0, "disk_doubt": None})
        assert later.actor_for(first.actor) == later.actor, "also after the next restart"
    else:
        assert (restarted.actor_for(first.actor) != first.actor) == ("boot_id" in then)


@pytest.mark.parametrize("is_clean", [False, True], ids=["crash", "clean stop"])
@pytest.mark.parametrize("boot_id", ["boot1", "boot2"])
@pytest.mark.parametrize("killed_nonce", ["nonce", "earlier", None])
def test_actors_survive_only_a_clean_stop_or_a_proven_kill(
    storage: MemoryStorageEngine, is_clean: bool, boot_id: str, killed_nonce: str | None
) -> None:
    first = start(storage, durability="fsync")
    if is_clean:
        mark_clean_stop(storage)
    restarted = start(storage, durability="fsync", boot_id=boot_id, killed_nonce=killed_nonce)
    is_kept = is_clean or (boot_id, killed_nonce) == ("boot1", "nonce")
    assert (restarted.actor_for(first.actor) == first.actor) is is_kept
    assert (storage.metadata(REBUILDING), restarted.storage_uuid) == (None, "founder")


def test_a_disk_does_not_claim_that_its_writes_wait_for_their_sync(
    storage: MemoryStorageEngine,
) -> None:
    start(storage, durability="fsync")
    assert storage.metadata("durability") != b"fsync"


@pytest.mark.parametrize("recorded", ["os", ""])
def test_host_crash_is_judged_by_the_durability_that_was_in_use(storage, recorded: str) -> None:
    start(storage, durability=recorded)
    start(storage, durability="fsync", boot_id="boot2")
    assert storage.metadata(REBUILDING) == RebuildReason.LOST_COMMITS.encode()


def test_host_crash_does_not_hide_an_unfinished_rebuild(storage) -> None:
    start(storage, known_generation=1)
    start(storage, boot_id="boot2")
    assert storage.metadata(REBUILDING) == RebuildReason.INTERRUPTED_REBUILD.encode()


def test_reboot_after_clean_stop_keeps_actor_epoch(storage: MemoryStorageEngine) -> None:
    start(storage)
    mark_clean_stop(storage)
    storage.commit()
    assert start(storage, boot_id="boot2").actor_epoch == 1
    assert not storage.metadata(REBUILDING)


def test_existing_records_keep_their_actor_after_epoch_is_raised(
    storage: MemoryStorageEngine,
) -> None:
    identity = start(storage)
    assert identity.actor_for("") == identity.actor
    identity.raise_actor_epoch(storage)
    assert identity.actor_for("n1#1") == "n1#1" != identity.actor


def test_wiped_disk_never_inherits_founding_uuid(storage: MemoryStorageEngine) -> None:
    """A wiped disk never gets the founding UUID, even after a crash before it learns a topology."""
    wiped = start(storage, known_generation=7, known_actor_epoch=3)
    assert wiped.generation > 7 and wiped.actor_epoch > 3
    assert storage.metadata(REBUILDING) == b"its disk was wiped"
    for boot_id in ("boot1", "boot2"):
        restarted = start(storage, known_generation=8, boot_id=boot_id)
        assert wiped.storage_uuid == restarted.storage_uuid == "fresh"


def test_new_database_with_old_marker_counts_as_wiped_disk(storage: MemoryStorageEngine) -> None:
    start(storage, disk_doubt=RebuildReason.LOG_TRUNCATED)
    assert storage.metadata(REBUILDING) == b"its disk was wiped"


COPIED = {"cluster_id": "copy", "former_clusters": ("shop",), "disk_doubt": RebuildReason.OLD_COPY}


@pytest.mark.parametrize(
    ("other", "whose"),
    [
        ({"name": "n2"}, "the data of n1"),
        ({"cluster_id": "bank"}, "n1 from another cluster"),
        (COPIED | {"name": "n2"}, "n1 from another cluster"),
    ],
)
def test_other_nodes_disk_is_rejected_with_its_name(
    storage: MemoryStorageEngine, other: dict[str, Any], whose: str
) -> None:
    start(storage)
    with pytest.raises(DataDirectoryError, match=whose) as caught:
        start(storage, **other)
    assert "wipe" not in caught.value.hint, "the misplaced data may be the last copy"


def test_copied_cluster_adopts_disks_without_rebuild(
    storage: MemoryStorageEngine,
) -> None:
    before = start(storage)
    after = start(storage, **COPIED)
    assert after.actor_for(before.actor) == after.actor, (
        "the source cluster still uses the old actor"
    )
    assert not storage.metadata(REBUILDING)
    start(storage, **COPIED | {"disk_doubt": RebuildReason.LOG_TRUNCATED})
    assert storage.metadata(REBUILDING) == b"the end of its commit log is missing"
    with pytest.raises(DataDirectoryError):
        start(storage)


@pytest.mark.parametrize(
    ("stored", "is_suspicion"),
    [
        ("its disk is new", False),
        ("its disk was wiped", False),
        ("its disk is an old copy", True),
        ("its peers remember a later disk", True),
        ("the end of its commit log is missing", True),
        ("its disk.mark is missing or damaged", True),
        ("it was declared lost", True),
        ("its machine went down, and its last commits may be missing", True),
        ("its machine went down during a rebuild", True),
        ("a damaged table was given up", False),
        ("too many of its records were damaged", False),
        ("some of its records were damaged", False),
    ],
)
def test_reasons_that_earlier_releases_stored_are_recognized(stored, is_suspicion) -> None:
    reason = RebuildReason.decode(stored.encode())
    assert (reason, reason.is_suspicion) == (stored, is_suspicion)


def test_unknown_stored_reason_counts_as_a_loss() -> None:
    assert not RebuildReason.decode(b"\xff").is_suspicion
    assert RebuildReason.decode(b"") is None


@pytest.mark.parametrize(
    ("unfinished", "lost", "doubt", "complete"),
    [
        (b"", None, RebuildReason.OLD_COPY, {0, 1, 2, 3}),
        (b"", None, RebuildReason.SOME_CORRUPT, set()),
        (RebuildReason.LOST_COMMITS.encode(), None, None, {0, 1, 2, 3}),
        (RebuildReason.TABLE_DISCARDED.encode(), [1], RebuildReason.OLD_COPY, {0, 2, 3}),
        (RebuildReason.OLD_COPY.encode(), None, None, set()),
    ],
)
def test_complete_partitions_are_inferred_after_an_earlier_release_used_the_disk(
    storage, unfinished, lost, doubt, complete
) -> None:
    start(storage)
    store_partitions(storage, COMPLETE_PARTITIONS, [1])
    start(storage)
    assert load_partitions(storage, COMPLETE_PARTITIONS) == {1}
    storage.set_metadata("generation", b"3")
    storage.set_metadata(CLUSTER_MAP, founding_map(3, partitions=4).document)
    storage.set_metadata(REBUILDING, unfinished)
    store_partitions(storage, REBUILDING_PARTITIONS, lost)
    start(storage, disk_doubt=doubt)
    assert load_partitions(storage, COMPLETE_PARTITIONS) == complete
