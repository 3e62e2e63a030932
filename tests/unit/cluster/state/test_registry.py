"""Tests that the registry stores run state as JSON and never hangs on a corrupt file."""

import sqlite3
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from kvctl import Home
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun, Registry, RegistryError
from kvctl.errors import LockedError, exit_code_of
from kvctl.processes.supervisor import ScheduledAction

RUN = ClusterRun(
    cluster_id="c" * 32,
    ephemeral=True,
    expiry=ScheduledAction("a", "down", 5),
    nodes={"n1": NodeRun(wanted="running", pid=7, started_s=1.5, nonce="n", generation=3)},
)


def test_update_needs_no_additional_disk_space(
    tmp_path: Path,
) -> None:
    registry = Registry(tmp_path)

    def files() -> dict[str, tuple[int, int]]:
        return {path.name: (path.stat().st_ino, path.stat().st_size) for path in tmp_path.iterdir()}

    registry.update("shop", lambda _: RUN)
    registry.update("shop", lambda _: RUN)
    before = files()
    assert any(name.endswith("-journal") and size for name, (_, size) in before.items())
    registry.update("shop", lambda run: run.with_nodes({"n1": NodeRun(wanted="stopped")}))
    assert files() == before


def test_unknown_or_deleted_cluster_reads_as_empty(tmp_path: Path) -> None:
    registry = Registry(tmp_path)
    assert registry.read("shop") == ClusterRun()
    assert not registry.path.exists()
    registry.update("shop", lambda _: RUN)
    assert Registry(tmp_path).read_all() == {"shop": RUN}
    registry.delete("shop")
    registry.delete("shop")
    assert registry.read_all() == {}


def test_registry_is_private_and_stores_plain_json(tmp_path: Path) -> None:
    registry = Registry(tmp_path)
    registry.update("shop", lambda _: RUN)
    assert stat.S_IMODE(registry.path.stat().st_mode) == 0o600
    with sqlite3.connect(registry.path) as connection:
        [(key, value)] = connection.execute("SELECT key, value FROM run_state").fetchall()
    connection.close()
    assert key == "shop"
    assert msgspec.json.decode(value)["nodes"]["n1"]["pid"] == 7


@pytest.mark.parametrize("content", [b"no database at all, but longer than a header" * 9, b"{}"])
def test_corrupt_registry_raises_with_a_recovery_hint(tmp_path: Path, content: bytes) -> None:
    registry = Registry(tmp_path)
    registry.path.write_bytes(content)
    with pytest.raises(RegistryError) as caught:
        registry.read("shop")
    assert "doctor --fix" in caught.value.hint
    registry.set_aside()
    assert registry.read("shop") == ClusterRun()


def test_concurrent_updates_are_not_lost(tmp_path: Path) -> None:
    def add(number: int) -> None:
        Registry(tmp_path).update(
            "shop", lambda run: run.with_nodes({f"n{number}": NodeRun(pid=number)})
        )

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, range(12)))
    assert len(Registry(tmp_path).read("shop").nodes) == 12


def test_unlockable_registry_exits_with_code_5(tmp_path: Path) -> None:
    Registry(tmp_path).update("shop", lambda _: RUN)
    lock = tmp_path / "registry.lock"
    lock.unlink()
    lock.mkdir()  # fails even for root, like a read-only file system
    with pytest.raises(RegistryError, match="cannot open lock file") as caught:
        Registry(tmp_path).read("shop")
    assert exit_code_of(caught.value) == 5


def test_entry_from_another_release_is_reported_without_field_names(tmp_path: Path) -> None:
    registry = Registry(tmp_path)
    registry.update("shop", lambda _: RUN)
    with sqlite3.connect(registry.path) as database:
        database.execute("""UPDATE run_state SET value = '{"faults": {"f1": 7}}'""")
    database.close()
    with pytest.raises(RegistryError, match="a kvctl release other than") as caught:
        registry.read("shop")
    assert "faults" not in caught.value.message


@pytest.mark.parametrize("statement", ["BEGIN EXCLUSIVE", "BEGIN; SELECT * FROM run_state"])
def test_a_database_that_another_program_holds_is_locked_and_not_corrupt(
    statement: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Registry, "lock_wait_s", 0.01)
    registry = Registry(tmp_path)
    registry.update("shop", lambda _: RUN)
    with closing(sqlite3.connect(registry.path, isolation_level=None)) as other:
        other.executescript(statement)
        with pytest.raises(LockedError):
            registry.update("shop", lambda _: ClusterRun())
    assert registry.read("shop") == RUN


def test_doctor_does_not_move_a_locked_registry_aside(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Registry, "lock_wait_s", 0.01)
    registry = Registry(tmp_path)
    registry.update("shop", lambda _: RUN)
    with closing(sqlite3.connect(registry.path, isolation_level=None)) as other:
        other.execute("BEGIN EXCLUSIVE")
        with pytest.raises(LockedError):
            Home(tmp_path).doctor(fix=True)
    assert registry.read("shop") == RUN


@pytest.mark.slow
def test_an_update_waits_until_another_program_releases_the_database(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    registry = Registry(tmp_path)
    registry.update("shop", lambda _: RUN)
    with closing(sqlite3.connect(registry.path, isolation_level=None)) as other:
        other.execute("BEGIN EXCLUSIVE")

        def release_when_busy(error: Exception) -> int:
            other.rollback()
            return error.sqlite_errorcode

        monkeypatch.setattr("kvctl.cluster.state.process_registry._result_code", release_when_busy)
        registry.update("shop", lambda _: ClusterRun())
    assert registry.read("shop") == ClusterRun()
