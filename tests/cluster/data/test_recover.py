"""Following `kvctl doctor`'s advice after a loss restores data, and overwrites nothing newer."""

import json
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.client.results import stored_object
from kvctl.cluster.lost_found.saved_copies import read_copies
from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import ExitCode
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.storage.lost_found import CHECK_FILE, LostFound, saved_bytes, write_note
from tests.cli.cli_run import Command
from tests.support.waiting import attempts, wait_until

pytestmark = pytest.mark.slow
QUICK_GC = """
timing = { replica_timeout_ms = 500, hint_ttl_ms = 300, retry_window_ms = 1200 }
repair = { recheck_pause_ms = 600, reap_grace_ms = 1600, reap_interval_ms = 200 }
nodes = [{ name = "n1" }, { name = "n2" }, { name = "n3" }]
"""


class Shell:
    """Runs command lines that must succeed, separated by semicolons."""

    def __init__(self, run: Command, home: Path) -> None:
        self.run, self.cluster = run, home / "clusters/default"

    def __call__(self, script: str) -> str:
        for line in script.split(";"):
            result = self.run(*shlex.split(line))
            assert result.code == ExitCode.DONE, (line, result.stderr)
        return result.stderr

    def lose_databases(self, nodes: str = "*") -> str:
        self("down")
        for path in self.cluster.glob(f"nodes/{nodes}/data.sqlite*"):
            path.unlink()
        warnings = self("up")
        self("wait converged")
        return warnings[warnings.find("warning") :]

    def advice(self) -> list[list[str]]:
        findings = self.run("doctor", "--fix", "-o", "json").document["findings"]
        commands = re.findall("`kvctl (.*?)`", " ".join(finding["fix"] for finding in findings))
        return list(map(shlex.split, commands))

    def follow(self, advice: list[list[str]] | None = None) -> None:
        for arguments in self.advice() if advice is None else advice:
            self.run(*arguments)

    def age_entries(self) -> None:
        for path, note in LostFound(self.cluster).entries():
            write_note(path, replace(note, at_ms=note.at_ms - 14 * 24 * 3600 * 1000))

    def forget_checks(self) -> None:
        for path in self.cluster.glob(f"lost+found/*/{CHECK_FILE}"):
            path.unlink()

    def is_reaped(self, key: str) -> bool:
        """Return True if no replica has a record of the key, not even a tombstone."""
        with kvctl.connect() as client, client.batch() as batch:
            read = batch.get(key, lists=True, r="all", mode="strict")
        return stored_object(read.result()).context == EMPTY_CONTEXT

    def values(self) -> dict[str, object]:
        lines = self.run("dump").lines
        return {line["key"]: line.get("value", line.get("total", line)) for line in lines}

    def recover(self, *options: str) -> dict[str, str]:
        document = self.run("recover", "-o", "json", *options).document
        return {row["key"]: row["outcome"] for row in document["keys"]}


def pass_a_day(patch: pytest.MonkeyPatch) -> None:
    """Make `recover` see every record as older than the default `repair.reap_grace_ms`."""
    tomorrow = type("time", (), {"time": lambda: time.time() + 24 * 3600})
    patch.setattr("kvctl.cluster.lost_found.recover.time", tomorrow)


@pytest.fixture
def sh(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Shell]:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    shell = Shell(Command(monkeypatch), tmp_path / "home")
    with ExitStack() as stack:
        stack.callback(shell.run, "down", "--purge")
        yield shell


@pytest.mark.ci
def test_the_newest_copy_wins_and_saved_deletes_apply(sh: Shell) -> None:
    sh("up -n 3 --linearizable lock")
    sh("put k old -w 3; put lock alice -w 3; incr n 5 -w 3; put gone old -w 3; flush; stop n3")
    sh("put k new; put lock bob; incr n 5; del gone; flush n1 n2")
    sh.lose_databases()
    assert sh.recover("--dry-run") == dict.fromkeys(("k", "lock", "n", "gone"), "missing")
    [obstacle] = [entry / "data.sqlite" for entry in sh.cluster.glob("lost+found/*-n1-*")]
    obstacle.mkdir()
    assert set(sh.recover().values()) == {"unavailable"}
    obstacle.rmdir()
    assert sh.values() == {}
    for _ in range(2):
        sh.follow()
        assert sh.values() == {"k": "new", "lock": "bob", "n": 10}
    sh("put k newer; del lock; incr n")
    assert sh.recover() == {}
    assert sh.values() == {"k": "newer", "n": 11}


@pytest.mark.long
def test_a_delete_that_only_lost_found_has_is_applied(sh: Shell) -> None:
    sh("up -n 3; put k v -w 3; set add s a b -w 3; stop n2 n3")
    sh("del k -w 1; set rm s a -w 1; flush n1")
    sh.lose_databases("n1")
    sh.follow()
    assert sh.values().keys() == {"s"}
    assert sh.values()["s"]["elements"] == ["b"]


@pytest.mark.long
def test_keys_that_were_deleted_and_written_again_stay(sh: Shell) -> None:
    Path("gc.toml").write_text(QUICK_GC)
    sh("up --linearizable lock --config gc.toml")
    sh("put k old -w 3; put lock alice -w 3; put gone old -w 3; stop n3")
    shutil.copytree(sh.cluster / "nodes/n3", "n3")
    sh("start n3; wait converged; del k; del lock; del gone")
    wait_until(lambda: sh.is_reaped("k") and sh.is_reaped("gone"))
    with kvctl.connect() as client:
        assert client.status("n1").reap_watermark_ms
    sh("put k new; put lock bob; stop n3")
    shutil.rmtree(sh.cluster / "nodes/n3")
    shutil.copytree("n3", sh.cluster / "nodes/n3")
    sh("start n3; wait converged")
    sh.follow()
    assert sh.values() == {"k": "new", "lock": "bob"}
    assert sh.recover("--include-unverified") == {"gone": "deleted"}
    sh("doctor")


def test_late_advice_overwrites_nothing(sh: Shell) -> None:
    sh("up -n 1 --linearizable lock")
    sh("put lost old; put k old; put lock alice; put lock2 alice; incr n 10; put lock3 a; flush")
    assert sh.lose_databases().startswith("warning: data may be missing")
    advice = sh.advice()
    sh("put k new; put lock bob; put lock2 bob; del lock2; incr n")
    sh.follow(advice)
    assert sh.values() == {"lost": "old", "k": "new", "lock": "bob", "lock3": "a", "n": 1}
    sh("put lock3 b")
    conflicts = dict.fromkeys(("k", "lock", "lock2", "n"), "conflict")
    assert sh.recover("--export", "skipped.jsonl") == conflicts
    exported = Path("skipped.jsonl").read_text()
    assert {json.loads(line)["key"] for line in exported.splitlines()} == conflicts.keys()
    assert sh.run("recover", "--export", "skipped.jsonl").code == ExitCode.USAGE


@pytest.mark.ci
def test_a_last_copy_is_reported_until_it_is_recovered(sh: Shell) -> None:
    sh("up -n 3; stop n2 n3; put k v -w 1; flush n1")
    sh.lose_databases("n1")
    doctor = sh.run("doctor", "--fix", "-o", "json")
    assert doctor.code == ExitCode.NO
    assert doctor.document["findings"][-1]["message"].startswith("data is missing")
    assert "kvctl recover" in sh.run("status").text
    sh.age_entries()
    sh.advice()
    sh("stop n3")
    assert sh.recover() == {"k": "unavailable"}
    sh.advice()
    sh("start n3; wait converged; recover; doctor")
    assert sh.values() == {"k": "v"}
    sh("doctor --fix")
    assert [note.state for _, note in LostFound(sh.cluster).entries()] == ["redundant"]


@pytest.mark.ci
def test_an_unchecked_last_copy_outlasts_restarts(sh: Shell) -> None:
    sh("up -n 3; stop n2 n3; put k v -w 1; flush n1")
    sh.lose_databases("n1")
    sh.age_entries()
    sh("restart --all; wait converged; recover")
    assert sh.values() == {"k": "v"}


@pytest.mark.ci
def test_an_ordinary_delete_after_a_rebuild_does_not_fail_doctor(sh: Shell) -> None:
    Path("gc.toml").write_text(QUICK_GC)
    sh("up --config gc.toml; put gone v -w 3; put kept v -w 3; flush")
    sh.lose_databases("n1")
    sh("del gone")
    for _ in attempts("every replica to reap the tombstone"):
        if sh.recover("--dry-run") == {"gone": "unverified"}:
            break
        sh.forget_checks()  # A check that saw the tombstone would explain the key's absence.
    sh.age_entries()
    sh("doctor --fix; doctor; doctor --fix")
    sh.follow()
    assert sh.values() == {"kept": "v"}
    assert len(LostFound(sh.cluster).entries()) == 1


@pytest.mark.ci
def test_records_saved_without_clocks_need_consent(sh: Shell) -> None:
    sh("up -n 1; put taken new; put same v")
    entry = LostFound(sh.cluster).add("n1", "a test", may_be_last_copy=True)
    lines = [{"key": key, "value": "v"} for key in ("absent", "taken", "same")]
    lines.append({"key": "n", "type": "counter", "total": 7})
    lines.append({"key": "expired", "value": "v", "expires_ms": int(time.time())})
    (entry / "records.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines * 2))
    sh.follow()
    assert sh.recover() == {"absent": "unverified", "n": "unverified", "taken": "conflict"}
    for _ in range(2):
        assert sh.recover("--include-unverified") == {"taken": "conflict"}
        assert sh.values() == {"absent": "v", "n": 7, "same": "v", "taken": "new"}
    sh("put taken v; recover; doctor")
    with (entry / "saved.jsonl").open("a") as file:
        file.write('{"key": "torn')
    assert sh.run("recover").code == sh.run("doctor").code == ExitCode.NO


@pytest.mark.ci
def test_an_old_record_needs_consent(sh: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    sh("up -n 1; put k v; flush")
    sh.lose_databases()
    with monkeypatch.context() as patch:
        pass_a_day(patch)
        assert sh.recover() == {"k": "unverified"}
        assert sh.recover("--include-unverified") == {}
    with kvctl.connect() as client:
        assert client.get("k").value == b"v"


@pytest.mark.ci
def test_a_later_loss_is_recovered_from_an_earlier_entry(sh: Shell) -> None:
    sh("up -n 1; put k v; flush")
    sh.lose_databases()
    sh("recover; down")
    shutil.rmtree(sh.cluster / "nodes/n1")
    sh("up")
    findings = sh.run("doctor", "-o", "json").document["findings"]
    assert all("recover`" in finding["fix"] for finding in findings)
    sh("recover")
    assert sh.values() == {"k": "v"}


@pytest.mark.ci
@pytest.mark.parametrize(
    "erase",
    [
        pytest.param("wipe --all --force", id="wipe"),
        pytest.param("stop n1 n2; node rm n1 n2 --lost --force", id="remove"),
        pytest.param("stop n1; wipe n2 --force; node rm n1 --lost --force", id="wipe-then-remove"),
    ],
)
def test_erasing_last_copies_is_not_mistaken_for_a_delete(
    sh: Shell, monkeypatch: pytest.MonkeyPatch, erase: str
) -> None:
    sh("up -n 5 --replicas 2")
    expected = {f"k{number}": "v" for number in range(40)}
    with kvctl.connect() as client:
        for key, value in expected.items():
            client.put(key, value, w="all")
    sh("flush")
    sh.lose_databases("n1")
    sh(f"doctor --fix; {erase}; wait converged")
    sh.age_entries()
    pass_a_day(monkeypatch)
    remaining = sh.values()
    assert sh.run("doctor", "--fix").code == ExitCode.NO
    assert len(LostFound(sh.cluster).entries()) == 1
    restorable = sh.recover()
    assert set(restorable.values()) == {"unverified"}
    sh("recover --include-unverified; doctor")
    assert sh.values() == remaining | dict.fromkeys(restorable, "v")


def check_an_entry_and_wipe(sh: Shell, writes: str) -> Path:
    """Return an entry that was found redundant, and has held the only copies since a wipe."""
    sh(f"up -n 3 --linearizable lock; {writes}; wait converged; flush")
    sh.lose_databases("n1")
    sh("doctor --fix; wipe --all --force; wait converged")
    [entry] = LostFound(sh.cluster).entries()
    return entry.path


@pytest.mark.ci
def test_a_revision_that_is_reached_again_after_a_wipe_supersedes_nothing(sh: Shell) -> None:
    check_an_entry_and_wipe(sh, "incr lock 100")
    sh("incr lock; incr lock")
    assert sh.run("doctor", "--fix").code == ExitCode.NO
    assert sh.recover() == {"lock": "conflict"}
    assert sh.values() == {"lock": "2"}


@pytest.mark.ci
def test_a_check_that_0_10_0_made_after_a_wipe_is_not_trusted(
    sh: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    entry = check_an_entry_and_wipe(sh, "put k v -w 3")
    check = {"at_ms": int(time.time() * 1000) + 1000, "saved_bytes": saved_bytes(entry)}
    (entry / CHECK_FILE).write_text(json.dumps(check))
    sh.age_entries()
    pass_a_day(monkeypatch)
    assert sh.run("doctor", "--fix").code == ExitCode.NO
    assert sh.recover() == {"k": "unverified"}


@pytest.mark.ci
def test_a_loss_that_is_recorded_during_a_check_invalidates_it(
    sh: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nodes record a loss only when their rebuild ends, which can be just before the reads."""
    query_running = LockedState.query_running

    def query_during_rebuild(state: LockedState, names=None):
        snapshots = query_running(state, names)
        return {name: replace(node, range_lost_ms=0) for name, node in snapshots.items()}

    def read_after_rebuild(*arguments):
        monkeypatch.setattr(LockedState, "query_running", query_running)
        return read_copies(*arguments)

    check_an_entry_and_wipe(sh, "put k v -w 3")
    sh.age_entries()
    pass_a_day(monkeypatch)
    monkeypatch.setattr(LockedState, "query_running", query_during_rebuild)
    monkeypatch.setattr("kvctl.cluster.lost_found.recover.read_copies", read_after_rebuild)
    assert sh.run("doctor", "--fix").code == ExitCode.NO
    assert sh.recover() == {"k": "unverified"}


@pytest.mark.ci
@pytest.mark.parametrize(
    "change",
    ["wipe n2", "node add; node add; stop n2 n3; node rm n2 n3 --lost --force"],
    ids=["wipe", "remove"],
)
def test_a_harmless_erasure_casts_no_doubt_on_a_delete(sh: Shell, change: str) -> None:
    Path("gc.toml").write_text(QUICK_GC)
    sh("up --config gc.toml; put gone v -w 3; put kept v -w 3; flush")
    sh.lose_databases("n1")
    sh("doctor --fix; del gone")
    wait_until(lambda: sh.is_reaped("gone"))
    sh(f"wait converged; {change}; wait converged")
    assert sh.recover() == {}
