"""Tests that `kvctl doctor` finds damage from crashes and manual edits but deletes no data."""

import json
import shutil
import socket
import sqlite3
import stat
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.api import Cluster
from kvctl.cluster.home import Home
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory, cluster_directory
from kvctl.paths.lock import hold_lock
from kvctl.processes.supervisor import ScheduledAction
from kvctl_node.config import NodeSpec
from kvctl_node.storage.lost_found import LostFound
from tests.support.unprivileged import file_permissions_enforced
from tests.unit.cluster.doctor.findings import CONFIG, assert_fixable, examine, only_finding


def test_healthy_or_missing_home_has_no_findings(home: Path, shop: ClusterDirectory) -> None:
    assert examine(home) == []
    assert examine(home / "nowhere") == []
    assert not (home / "nowhere").exists()


def register_nonexistent_cluster(shop: ClusterDirectory) -> None:
    Registry(shop.home).update("ghost", lambda _: ClusterRun(cluster_id="2" * 32))


FIXABLE: list[tuple[str, Callable[[ClusterDirectory], object]]] = [
    ("damaged_format", lambda shop: shop.format_path.write_text("one")),
    ("missing_key", lambda shop: (shop.keys / "client.key").unlink()),
    ("missing_key", lambda shop: (shop.keys / "n1.key").unlink()),
    ("leftover", lambda shop: (shop.path / "nodes" / ".n1.wiped-12ab").mkdir()),
    ("leftover", lambda shop: (shop.path / ".cluster.json.123").write_text("{")),
    ("leftover", lambda shop: (shop.path / "nodes" / ".n1.salvage").mkdir()),
    (
        "leftover",
        lambda shop: (shop.path.parent / ".gone.removed-12ab" / "nodes").mkdir(0o700, True),
    ),
    ("loose_permissions", lambda shop: shop.path.chmod(0o744)),
    ("loose_permissions", lambda shop: shop.keys.chmod(0o744)),
    ("loose_permissions", lambda shop: (shop.keys / "client.key").chmod(0o644)),
    ("loose_permissions", lambda shop: shop.config_path.chmod(0o644)),
    ("stale_registry", register_nonexistent_cluster),
]


@pytest.mark.sample(every=12, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize(("kind", "harm"), FIXABLE, ids=[kind for kind, _ in FIXABLE])
def test_fix_repairs_safe_problems_without_deleting_files(
    home: Path, shop: ClusterDirectory, kind: str, harm: Callable[[ClusterDirectory], object]
) -> None:
    before = set(home.rglob("*"))
    harm(shop)
    assert_fixable(home, kind)
    assert before <= set(home.rglob("*"))
    assert shop.load().cluster_id == CONFIG.cluster_id


@pytest.mark.parametrize(
    ("kind", "file", "text"),
    [
        ("unreadable_config", "cluster.json", "{"),
        ("newer_format", "format", "99\n"),
        ("missing_config", "cluster.json", ""),
    ],
)
def test_problems_that_need_manual_repair_are_only_reported(
    home: Path, shop: ClusterDirectory, kind: str, file: str, text: str
) -> None:
    (shop.node("n1") / "data.sqlite").write_bytes(b"precious")
    corrupted = shop.path / file
    corrupted.write_text(text) if text else corrupted.unlink()
    finding = only_finding(examine(home, fix=True))
    assert (finding.kind, finding.fixable, finding.fixed) == (kind, False, False)
    assert (shop.node("n1") / "data.sqlite").read_bytes() == b"precious"
    assert not text or corrupted.read_text() == text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("killed_nonce", "cause"), [("feed", "was killed"), ("earlier", "should be running")]
)
def test_dead_process_is_removed_from_the_registry(
    home: Path, shop: ClusterDirectory, killed_nonce: str, cause: str
) -> None:
    run = NodeRun(wanted="running", pid=2**22 + 5, started_s=1.0, nonce="feed", generation=4)
    run = replace(run, killed_nonce=killed_nonce)
    Registry(home).update(
        "shop", lambda _: ClusterRun(cluster_id=CONFIG.cluster_id, nodes={"n1": run})
    )
    assert cause in only_finding(examine(home)).message
    assert_fixable(home, "stale_process")
    recorded = Registry(home).read("shop").node("n1")
    assert (recorded.pid, recorded.wanted, recorded.generation) == (0, "running", 4)


@pytest.mark.slow
def test_missing_registry_is_rebuilt_from_node_data(home: Path, shop: ClusterDirectory) -> None:
    Registry(home).delete("shop")
    with sqlite3.connect(shop.node("n1") / "data.sqlite") as connection:
        connection.execute("CREATE TABLE metadata (name TEXT, value BLOB, checksum INTEGER)")
        connection.execute("INSERT INTO metadata VALUES ('generation', '7', 0)")
        connection.execute("INSERT INTO metadata VALUES ('actor_epoch', '3', 0)")
    connection.close()
    assert_fixable(home, "missing_registry")
    recorded = Registry(home).read("shop").node("n1")
    assert (recorded.generation, recorded.actor_epoch, recorded.wanted) == (7, 3, "stopped")


@pytest.mark.slow
def test_unreadable_registry_is_set_aside_and_rebuilt(home: Path, shop: ClusterDirectory) -> None:
    Registry(home).path.write_bytes(b"no database, " * 100)
    shop.keys.chmod(0o755)
    expected = ["unreadable_registry", "loose_permissions"]
    assert [finding.kind for finding in examine(home)] == expected, "it does not hide the rest"
    assert [finding.kind for finding in examine(home, fix=True)] == [*expected, "missing_registry"]
    assert examine(home) == []
    assert (home / "registry.unreadable").exists()


@pytest.mark.parametrize(
    "file", ["nodes/n1/sstables/00000001.sqlite", "lost+found/entry/records.jsonl", "nodes/n1/"]
)
def test_a_directory_with_any_data_is_not_half_created(home: Path, file: str) -> None:
    directory = cluster_directory("half", home)
    path = directory.path / file
    path.parent.mkdir(parents=True)
    directory.path.chmod(0o700)
    if file.endswith("/"):
        path.mkdir(0)
    else:
        path.touch()
    with file_permissions_enforced():
        assert [finding.kind for finding in examine(home, fix=True)] == ["missing_config"]
    path.chmod(0o700)


def test_half_created_cluster_directory_is_deleted(home: Path) -> None:
    directory = cluster_directory("half", home)
    (directory.path / "nodes" / "n1").mkdir(parents=True)
    directory.path.chmod(0o700)
    assert_fixable(home, "half_created")
    assert not directory.path.exists()


@pytest.mark.slow
@pytest.mark.parametrize("mode", [0o1777, 0o777, 0o775, 0o755])
def test_fix_does_not_change_the_permissions_of_the_home(
    home: Path, shop: ClusterDirectory, mode: int
) -> None:
    home.chmod(mode)
    findings = examine(home, fix=True)
    assert stat.S_IMODE(home.stat().st_mode) == mode
    assert stat.S_IMODE(shop.path.parent.stat().st_mode) == 0o700
    remaining = {0o777: ["shared_home"], 0o775: ["shared_home"]}.get(mode, [])
    assert [finding.kind for finding in findings] == ["loose_permissions", *remaining]
    assert [finding.kind for finding in examine(home)] == remaining


def test_foreign_directory_is_never_modified(home: Path) -> None:
    directory = cluster_directory("mine", home)
    directory.path.mkdir(parents=True)
    (directory.path / "thesis.txt").write_text("three years of work")
    directory.path.chmod(0o755)
    finding = only_finding(examine(home, fix=True))
    assert (finding.kind, finding.fixable) == ("foreign_directory", False)
    mine = Cluster(name="mine", home=home)
    with pytest.raises(HomeError, match=r"thesis\.txt"):
        mine.up()
    with pytest.raises(HomeError, match=r"thesis\.txt"):
        mine.down(purge=True)
    assert [path.name for path in directory.path.iterdir()] == ["thesis.txt"]
    assert stat.S_IMODE(directory.path.stat().st_mode) == 0o755


def test_command_that_died_holding_the_lock_is_reported_once(
    home: Path, shop: ClusterDirectory
) -> None:
    shop.lock_path.write_text(json.dumps({"pid": 7, "command": "kvctl wipe n1", "since_ms": 1}))
    finding = only_finding(examine(home))
    assert finding.kind == "interrupted_command"
    assert "kvctl wipe n1" in finding.message
    assert examine(home) == []


def test_locked_cluster_is_reported_as_busy_rather_than_broken(
    home: Path, shop: ClusterDirectory
) -> None:
    shop.config_path.unlink()
    with hold_lock(shop.lock_path, wait_s=0, command="kvctl up"):
        finding = only_finding(examine(home, fix=True))
    assert (finding.kind, finding.fixable) == ("busy", False)
    assert "kvctl up" in finding.message


def test_port_conflict_on_a_stopped_node_is_reported(home: Path, shop: ClusterDirectory) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        spec = NodeSpec(name="n1", client_port=port, peer_port=15001, event_port=15002)
        shop.save(replace(CONFIG, nodes=(spec,)))
        finding = only_finding(examine(home))
    assert (finding.kind, finding.fixable) == ("port_taken", False)
    assert str(port) in finding.message


@pytest.mark.ci
@pytest.mark.parametrize(
    ("file", "kind"),
    [
        ("../../registry.sqlite", "inaccessible"),
        ("cluster.json", "unreadable_config"),
        ("keys", "inaccessible"),
        ("keys/n1.key", "inaccessible"),
        ("nodes/n1", "inaccessible"),
        ("lost+found", "inaccessible"),
    ],
)
def test_a_file_without_permissions_is_not_treated_as_corrupt(
    home: Path, shop: ClusterDirectory, file: str, kind: str
) -> None:
    LostFound(shop.path).path.mkdir()
    before = set(home.rglob("*"))
    path = shop.path / file
    mode = path.stat().st_mode
    path.chmod(0)
    with file_permissions_enforced():
        findings = examine(home, fix=True)
    path.chmod(mode)
    assert {(finding.kind, finding.fixable) for finding in findings} == {(kind, False)}
    assert all("chmod" in finding.fix for finding in findings)
    assert before <= set(home.rglob("*"))
    assert examine(home) == []


@pytest.mark.ci
def test_a_corrupt_key_is_set_aside_and_no_other_key_changes(
    home: Path, shop: ClusterDirectory
) -> None:
    client_key = (shop.keys / "client.key").read_bytes()
    (shop.keys / "n1.key").write_text("not a key")
    finding = examine(home, fix=True)[0]
    assert (finding.kind, finding.fixed) == ("corrupt_key", True)
    [entry] = LostFound(shop.path).entries()
    assert (entry.path / "n1.key").read_text() == "not a key"
    assert (shop.keys / "client.key").read_bytes() == client_key
    assert only_finding(examine(home)).informational


@pytest.mark.ci
def test_an_overdue_restart_is_only_reported(home: Path, shop: ClusterDirectory) -> None:
    run = NodeRun(deferred=ScheduledAction("x", "start", due_ms=1))
    Registry(home).update("shop", lambda known: known.with_nodes({"n1": run}))
    finding = only_finding(examine(home, fix=True))
    assert (finding.kind, finding.subject, finding.fixable) == ("overdue", "n1", False)


@pytest.mark.ci
def test_an_unusable_cluster_is_listed_with_its_problem(home: Path, shop: ClusterDirectory) -> None:
    for name in ("broken", "copy"):
        shutil.copytree(shop.path, cluster_directory(name, home).path)
    cluster_directory("broken", home).config_path.write_text("{")
    copy = cluster_directory("copy", home)
    copy.save(replace(CONFIG, made_at=str(shop.current_origin())))
    cluster_directory("half", home).path.mkdir()
    listed = [(row.name, row.running, bool(row.problem)) for row in Home(home).clusters()]
    assert listed == [("broken", 0, True), ("copy", 0, True), ("shop", 0, False)]
