"""Tests for recovering a node whose corrupt records have no other replica."""

import os
import re
import shutil
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import kvctl
from kvctl.errors import ExitCode
from kvctl_node.config.loader import load_config
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.lost_found import LostFound
from tests.cli.cli_run import Command
from tests.cluster.data.test_last_copies import make_persistent
from tests.old_formats.stores import unpack


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[kvctl.Cluster]:
    with kvctl.Cluster(nodes=1, linearizable=["lock"]) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        yield cluster


def test_one_corrupt_byte_costs_one_record(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Command(monkeypatch)
    with cluster.client() as client:
        for number in range(30):
            client.put(f"k{number}", f"value-{number:02}")
    cluster.flush()
    cluster.stop("n1")
    [table] = (cluster.directory.node("n1") / "sstables").iterdir()
    with table.open("r+b") as file:
        file.seek(table.read_bytes().index(b"value-07"))
        file.write(b"V")
    cluster.start("n1")
    intact = {f"k{number}" for number in range(30)} - {"k7"}

    assert set(run("scan", "--partial", "--keys-only").text.split()) == intact
    assert run("dump").code == ExitCode.UNAVAILABLE
    assert run("status", "--check-quorum").code == ExitCode.NO
    doctor = run("doctor", "--fix")
    assert doctor.code == ExitCode.NO
    assert "salvage n1" in doctor.text

    [node] = run("salvage", "n1", "-o", "json").document["nodes"]
    assert node["discarded_records"] == 1
    assert set(run("scan", "--keys-only").text.split()) == intact

    doctor = run("doctor", "--fix")
    assert doctor.code == ExitCode.NO
    [entry] = re.findall("`rm -r (.*?)`", doctor.text)
    assert (Path(entry) / table.name).exists()
    assert f"`rm -r {entry}`" in run("doctor", terminal=True).text, "it can be pasted"
    shutil.rmtree(entry)
    assert run("doctor").code == ExitCode.DONE


@pytest.mark.ci
def test_recovered_records_overwrite_nothing_newer_and_wipe_asks_first(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Command(monkeypatch)
    for key in ("lost", "lock", "rewritten", "deleted"):
        run("put", key, "old")
    cluster.flush()
    cluster.stop("n1")
    (cluster.directory.node("n1") / "data.sqlite").unlink()
    with monkeypatch.context() as patch:
        patch.setattr("kvctl.cluster.lifecycle.data_safety.geteuid", lambda: os.geteuid() + 1)
        warnings = run("start", "n1").stderr
    assert "data.sqlite was missing" in warnings
    assert "run kvctl as that user" in warnings
    for key in ("rewritten", "deleted"):
        run("put", key, "new")
    run("del", "deleted")
    run("recover")
    expected = {"lost": "old", "lock": "old", "rewritten": "new"}
    assert {line["key"]: line["value"] for line in run("dump").lines} == expected

    make_persistent(cluster)
    assert run("wipe", "n1", terminal=True, typed=b"no\n").code == ExitCode.NO
    assert run("get", "lost").text == "old"
    assert run("wipe", "n1", terminal=True, typed=b"yes\n").code == ExitCode.DONE
    assert run("get", "lost").code == ExitCode.NO


@pytest.mark.ci
def test_salvage_counts_the_older_records_that_it_sets_aside(
    cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cluster.client() as client:
        for value in ("old", "new"):
            for key in ("a", "b"):
                client.put(key, value)
            cluster.flush()
    cluster.stop("n1")
    max((cluster.directory.node("n1") / "sstables").iterdir()).unlink()
    cluster.start("n1")
    assert "moved 2 older records" in Command(monkeypatch)("salvage", "n1").stderr


@pytest.mark.ci
def test_revisions_keep_growing_after_the_only_replica_loses_its_database_or_log(
    cluster: kvctl.Cluster,
) -> None:
    def acquire(owner: str) -> int:
        with cluster.client() as client:
            revision = client.put("lock", owner).revision
            return client.put("lock", owner, if_revision=revision).revision

    database = cluster.directory.node("n1") / "data.sqlite"
    revisions = [acquire("first")]
    cluster.kill("n1")
    wal = database.with_name("data.sqlite-wal")
    wal.write_bytes(wal.read_bytes().replace(b"ballot_ceiling", b"ballot_ceilinG"))
    cluster.start("n1")
    revisions.append(acquire("second"))
    cluster.stop("n1")
    database.unlink()
    cluster.start("n1")
    revisions.append(acquire("third"))
    cluster.stop("n1")
    shutil.rmtree(database.parent)
    cluster.start("n1")
    revisions.append(acquire("fourth"))
    assert revisions[0] < revisions[1] < revisions[2] < revisions[3] < 2**53
    cluster.reset()
    assert acquire("fifth") == revisions[0]
    cluster.stop("n1")
    shutil.rmtree(database.parent)
    database.parent.mkdir()
    cluster.start("n1")
    assert acquire("sixth") > revisions[3]
    assert LostFound(cluster.directory.path).entries()


@pytest.mark.ci
@pytest.mark.parametrize("link", ["nodes/n1", "nodes"])
def test_an_unmounted_disk_is_not_a_loss(
    link: str, cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    run, directory = Command(monkeypatch), cluster.directory.path / link
    cluster.stop("n1")
    shutil.move(directory, tmp_path / "disk")
    directory.symlink_to(tmp_path / "unmounted")
    assert run("start", "n1").code != ExitCode.DONE
    assert not LostFound(cluster.directory.path).entries()


@pytest.mark.ci
def test_wipe_asks_first_while_a_responding_replica_has_missed_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(nodes=3) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        make_persistent(cluster)
        run("put", "k", "old", "-w", "all")
        assert run("wipe", "n1", "n2").code == ExitCode.DONE
        cluster.wait("converged")
        run("hints", "hold")
        cluster.stop("n3")
        cluster.wait("noticed")
        run("put", "k", "new")
        cluster.start("n3")
        assert run("wipe", "n1", "n2", terminal=True, typed=b"no\n").code == ExitCode.NO


@pytest.mark.ci
def test_wipe_asks_first_while_a_missed_write_has_no_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(nodes=3) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        make_persistent(cluster)
        run("partition", "n1,n2", "n3")
        assert run("put", "k", "new", "--via", "n1").code == ExitCode.DONE
        assert run("wipe", "n1", "n2", terminal=True, typed=b"no\n").code == ExitCode.NO


@pytest.mark.long
def test_doctor_advises_no_backup_while_a_rebuild_waits_for_a_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(nodes=3) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        run("put", "k", "v")
        cluster.stop("n1", "n2")
        shutil.rmtree(cluster.directory.node("n1"))
        cluster.start("n1")
        advice = run("doctor").text
        assert "backup" not in advice
        assert "start" in advice
        cluster.start("n2")
        cluster.wait("converged")
        assert run("doctor").code == ExitCode.DONE


@pytest.mark.ci
def test_salvage_resurrects_no_reaped_key(monkeypatch: pytest.MonkeyPatch) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(nodes=2) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        for key in ("kept", "reaped"):
            run("put", key, "old", "-w", "all")
        cluster.flush()
        cluster.stop("n1", "n2")
        config = load_config(cluster.directory.path / "cluster.json")
        reaped_ms = int(time.time() * 1000)
        for path in map(cluster.directory.node, config.names):
            store = SqliteStorageEngine.open(path, config.storage, partitions=config.partitions)
            with closing(store):
                store.drop(partition_of(b"reaped", config.partitions), b"reaped")
                GcMarkStore(store).advance_reap_watermark(reaped_ms)
                store.commit()
        with closing(sqlite3.connect(cluster.directory.node("n1") / "data.sqlite")) as database:
            database.executescript("UPDATE manifest SET checksum = checksum + 1")
        assert "salvage n1" in run("up").stderr
        for arguments in (("salvage", "n1"), ("up",), ("wait", "converged")):
            assert run(*arguments).code == ExitCode.DONE
        assert run("scan", "--keys-only", "-r", "all").text.split() == ["kept"]


@pytest.mark.long
@pytest.mark.parametrize("data_format", [4, 5])
def test_a_store_that_cannot_be_migrated_can_be_salvaged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, data_format: int
) -> None:
    run, dumps = Command(monkeypatch), []
    for is_corrupt in (False, True):
        home = unpack(data_format, tmp_path / str(is_corrupt))
        monkeypatch.setenv("KVCTL_HOME", str(home))
        try:
            if is_corrupt:
                for database in home.glob("clusters/shop/nodes/*/data.sqlite"):
                    database.write_bytes(b"X" + database.read_bytes()[1:])
                    for wal in database.parent.glob("*-wal"):
                        wal.write_bytes(b"X" + wal.read_bytes()[1:])
                for node in sorted(home.glob("clusters/shop/nodes/*")):
                    assert f"salvage {node.name}" in run("-c", "shop", "up").stderr
                    assert run("-c", "shop", "salvage", node.name).code == ExitCode.DONE
                run("-c", "shop", "heal")  # The recorded cluster is partitioned.
            assert run("-c", "shop", "up").code == ExitCode.DONE
            run("-c", "shop", "heal")
            assert run("-c", "shop", "wait", "converged").code == ExitCode.DONE
            run("-c", "shop", "recover", "--include-unverified")
            dumps.append(set(run("-c", "shop", "scan", "-r", "all", "--keys-only").text.split()))
        finally:
            run("-c", "shop", "down", "--purge")
    assert set() < dumps[0] <= dumps[1]
