"""What `doctor` and `recover` say and do about entries in `lost+found`.

The tests share one node and write their entries directly, so that none of them starts a process.
`test_recover.py` has the same incidents with entries that nodes have made.
"""

import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

import kvctl
from kvctl.client import Batch
from kvctl.client.results import stored_object
from kvctl.errors import ExitCode
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.crdt import Updater
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    compute_digest,
    encode_object,
    put_version,
)
from kvctl_node.causality.register import Proposal
from kvctl_node.ports import Record
from kvctl_node.storage.lost_found import (
    CHECK_FILE,
    NOTE_FILE,
    Check,
    LostFound,
    Note,
    saved_bytes,
    write_check,
    write_note,
)
from tests.cli.cli_run import Command
from tests.support.unprivileged import file_permissions_enforced
from tests.support.waiting import wait_until
from tests.unit.node.storage.stores import open_engine
from tests.unit.node.storage.test_lost_found import entry_of

pytestmark = pytest.mark.slow
DAY_MS = 24 * 3600 * 1000
"""The default `repair.reap_grace_ms`, after which a delete may have left no trace."""


def days_ago_ms(days: float) -> int:
    return int(time.time() * 1000 - days * DAY_MS)


def value(*, days_old: float = 0) -> StoredObject:
    stamp_ms = days_ago_ms(days_old)
    return put_version(EMPTY_OBJECT, b"old", actor="n9#1", seen=EMPTY_CONTEXT, stamp_ms=stamp_ms)[0]


class Site:
    """A running cluster with an empty `lost+found`."""

    def __init__(self, cluster: kvctl.Cluster, client: kvctl.Client, run: Command) -> None:
        self.client, self.run = client, run
        self.lost_found = LostFound(cluster.directory.path)

    def entry(
        self, records: dict[str, StoredObject], *, days_old: float = 0, is_rebuilt: bool = True
    ) -> Path:
        """Add an entry with a store, as a node leaves it once its rebuild has ended."""
        path = self.lost_found.add_loss("n1", "a test")
        with closing(open_engine(path / "n1")) as store:
            for key, stored in records.items():
                content = encode_object(stored)
                store.put(0, key.encode(), Record(content, compute_digest(content)))
            store.commit()
        write_note(path, Note("n1", "a test", not is_rebuilt, days_ago_ms(days_old)))
        return path

    def stored(self, key: str) -> StoredObject:
        with self.client.batch() as batch:
            read = batch.get(key, lists=True)
        return stored_object(read.result())

    def written(self, key: str) -> dict[str, StoredObject]:
        """Write a key, and return its record."""
        self.client.put(key, "v")
        return {key: self.stored(key)}

    def findings(self) -> list[dict]:
        return self.run("doctor", "-o", "json").document["findings"]


@pytest.fixture(scope="module")
def one_node() -> Iterator[kvctl.Cluster]:
    with kvctl.Cluster(nodes=1, linearizable=["lock"]) as cluster:
        yield cluster


@pytest.fixture
def site(one_node: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setenv("KVCTL_HOME", str(one_node.home))
    monkeypatch.setenv("KVCTL_CLUSTER", one_node.name)
    with one_node.client() as client:
        site = Site(one_node, client, Command(monkeypatch))
        yield site
    shutil.rmtree(site.lost_found.path)


def test_no_command_deletes_an_old_redundant_entry(site: Site) -> None:
    entry = site.entry(site.written("kept"), days_old=400)
    for command in ("doctor", "recover", "doctor --fix", "doctor --fix"):
        assert site.run(*command.split()).code == ExitCode.DONE
    assert (entry / "n1/data.sqlite").exists()
    [finding] = site.findings()
    assert str(entry) in finding["message"]
    assert (finding["informational"], finding["fixable"]) == (True, False)


@pytest.mark.parametrize("has_unverified_key", [False, True])
def test_an_entry_with_unreadable_records_is_kept_and_not_offered_for_removal(
    site: Site, has_unverified_key: bool
) -> None:
    entry = site.entry({"reaped": value(days_old=9)} if has_unverified_key else {}, days_old=8)
    unreadable = entry / "n1/00000009.sqlite"
    unreadable.write_bytes(b"the last copy " * 1000)
    assert site.run("doctor", "--fix").code == ExitCode.DONE
    assert unreadable.exists()
    [finding] = site.findings()
    assert not re.search(r"rm -r|delete", finding["fix"].replace(str(entry), ""))


def test_an_absent_key_is_not_counted_as_up_to_date(site: Site) -> None:
    site.entry({"vanished": value(days_old=2), **site.written("still-there")})
    [entry] = site.lost_found.entries()
    earlier_check = Check(at_ms=days_ago_ms(0), saved_bytes=saved_bytes(entry.path), proven=0)
    write_check(entry, earlier_check)
    result = site.run("recover", "-o", "json")
    assert (result.code, result.document["redundant"]) == (ExitCode.DONE, 2)
    assert "1 already up to date; 1 absent" in site.run("recover").stderr


def test_doctor_reports_a_comparison_that_failed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise kvctl.UnavailableError("a test")

    site.entry(site.written("checked"))
    monkeypatch.setattr(Batch, "get", fail)
    assert "failed: a test" in site.run("doctor", "--fix").text


def test_status_reports_a_loss_whose_note_is_unreadable(
    site: Site, one_node: kvctl.Cluster
) -> None:
    entry = site.lost_found.add("n1", "a test", may_be_last_copy=True)
    (entry / NOTE_FILE).write_text("{")
    assert "may have lost data" in one_node.status().node("n1").reason


def test_doctor_shows_the_space_that_entries_take(site: Site) -> None:
    for size_mib in (1, 2):
        entry = site.lost_found.add("n1", "a test", may_be_last_copy=False)
        (entry / "file").write_bytes(bytes(size_mib << 20))
    sizes = [re.findall(r"([\d.]+) ?MiB", finding["message"]) for finding in site.findings()]
    assert [list(map(float, found)) for found in sizes] == [[1, 3], [2, 3]]


@pytest.mark.parametrize("is_rebuilt", [True, False])
def test_unverified_records_fail_doctor_only_without_a_rebuild(
    site: Site, is_rebuilt: bool
) -> None:
    site.entry({"reaped": value(days_old=9)}, days_old=8, is_rebuilt=is_rebuilt)
    for options in (["--fix"], [], ["--fix"]):
        assert site.run("doctor", *options).code == (ExitCode.DONE if is_rebuilt else ExitCode.NO)
    assert site.run("recover", "-o", "json").document["entries"][0]["state"] == "unknown"


@pytest.mark.parametrize(("loss_days_old", "code"), [(1, ExitCode.NO), (5, ExitCode.DONE)])
def test_unverified_records_fail_doctor_if_a_later_loss_can_explain_them(
    site: Site, loss_days_old: int, code: ExitCode
) -> None:
    """The earlier entry may then hold the last copies, although its own rebuild was complete."""
    site.entry({f"old-{loss_days_old}": value(days_old=4)}, days_old=3)
    loss = site.entry({}, days_old=loss_days_old, is_rebuilt=False)
    assert site.run("doctor", "--fix").code == ExitCode.NO
    shutil.rmtree(loss)
    for options in ([], ["--fix"]):
        assert site.run("doctor", *options).code == code
    assert site.run("recover", "--include-unverified", "-o", "json").document["restored"] == 1
    assert site.run("doctor").code == ExitCode.DONE


def test_a_conflict_fails_doctor_even_after_a_rebuild(site: Site) -> None:
    site.written("taken")
    site.entry({"taken": value(days_old=2), "reaped": value(days_old=2)})
    assert site.run("doctor", "--fix").code == ExitCode.NO


def test_a_missing_record_still_fails_doctor_when_it_is_too_old_to_verify(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.entry({"aging": value(), "reaped": value(days_old=2)})
    assert site.run("doctor", "--fix").code == ExitCode.NO
    with monkeypatch.context() as patch:
        tomorrow = type("time", (), {"time": lambda: time.time() + DAY_MS / 1000})
        patch.setattr("kvctl.cluster.lost_found.recover.time", tomorrow)
        for _ in range(2):
            assert site.run("doctor", "--fix").code == ExitCode.NO
    assert site.run("recover", "-o", "json").document["restored"] == 1
    assert site.run("doctor").code == ExitCode.DONE


def test_a_check_by_0_10_0_counts_until_it_is_repeated(site: Site) -> None:
    entry = site.entry({"reaped": value(days_old=2)})
    check = {"missing": 0, "skipped": 1, "at_ms": days_ago_ms(0), "saved_bytes": saved_bytes(entry)}
    (entry / CHECK_FILE).write_text(json.dumps(check))
    assert site.run("doctor").code == ExitCode.NO
    assert site.run("doctor", "--fix").code == ExitCode.DONE


def test_a_preview_of_unverified_records_reports_no_loss(site: Site) -> None:
    site.entry({"reaped": value(days_old=2)})
    preview = site.run("recover", "--dry-run", "--include-unverified", "-o", "json").document
    assert [(row["key"], row["outcome"]) for row in preview["keys"]] == [("reaped", "missing")]
    assert "lost data" not in site.run("status").text
    assert site.run("doctor").code == ExitCode.DONE


def test_a_skipped_counter_shows_both_totals_and_whether_they_overlap(site: Site) -> None:
    site.client.increment("shared", 100)
    shared = Updater(site.stored("shared"), "n9#1", days_ago_ms(0), None).increment(5).stored
    apart = Updater(EMPTY_OBJECT, "n9#1", days_ago_ms(0), None).increment(7).stored
    site.entry({"shared": shared, "apart": apart})
    for key in ("shared", "apart"):
        site.client.increment(key, 1)
    result = site.run("recover", "-o", "json")
    assert "`incr`" not in result.stderr
    assert re.search(r"shared.* 105 .* 101\b.* totals overlap", result.stderr)
    assert re.search(r"apart.* 7 .* 1\b.* totals may overlap", result.stderr)
    totals = [(row["saved_totals"], row["current_total"]) for row in result.document["keys"]]
    assert sorted(totals) == [([7], 1), ([105], 101)]


def test_a_backup_is_to_be_restored_into_a_separate_cluster(site: Site, tmp_path: Path) -> None:
    site.entry(site.written("present"), is_rebuilt=False)
    assert "separate cluster" in site.run("recover").stderr
    assert "separate cluster" in site.findings()[0]["fix"]
    assert site.run("backup", str(tmp_path / "backup")).code == ExitCode.DONE
    assert "separate cluster" in site.run("restore", str(tmp_path / "backup")).stderr


def test_keys_that_got_a_sibling_from_a_concurrent_write_are_listed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    restore = Batch.restore

    def write_first(batch: Batch, key: bytes, *arguments: object, **options: object) -> object:
        if key == b"raced":
            site.client.put(key, "new")
        elif key == b"counted":
            site.client.increment(key, 1)
        return restore(batch, key, *arguments, **options)

    now_ms = days_ago_ms(0)
    two, _ = put_version(value(), b"other", actor="n8#1", seen=EMPTY_CONTEXT, stamp_ms=now_ms)
    counter = Updater(EMPTY_OBJECT, "n9#1", now_ms, None).increment(7).stored
    site.entry({"raced": value(), "quiet": value(), "two": two, "counted": counter})
    monkeypatch.setattr(Batch, "restore", write_first)
    result = site.run("recover", "-o", "json")
    assert {version.value for version in site.stored("raced").versions} == {b"old", b"new"}
    assert re.findall("raced|quiet|two|counted", result.stderr) == ["raced"]
    assert (result.code, result.document["restored"]) == (ExitCode.DONE, 4)
    assert (result.document["new_siblings"], result.document["keys"]) == (["raced"], [])


@pytest.mark.parametrize("is_lost_again", [False, True])
def test_file_times_do_not_decide_whether_a_lock_was_restored(
    site: Site, is_lost_again: bool
) -> None:
    """A copy of the home gives its files new times."""
    key = f"lock-{is_lost_again}"
    saved = Proposal(5, 5, b"alice", (0, 0), days_ago_ms(0.2)).client_view()
    site.written("other")  # This conflict keeps the entry's check from being clean.
    entry = site.entry({key: saved, "other": value()}, days_old=0.1, is_rebuilt=False)
    assert site.run("recover", "-o", "json").document["restored"] == 1
    site.client.put(key, "bob")
    if is_lost_again:
        site.lost_found.add("n1", "a later loss", may_be_last_copy=True)
    file_time_s = time.time() + 60 if is_lost_again else 0
    os.utime(entry / "restored-keys", (file_time_s, file_time_s))
    listed = {row["key"] for row in site.run("recover", "-o", "json").document["keys"]}
    assert listed == ({key, "other"} if is_lost_again else {"other"})


@pytest.mark.ci
def test_a_lock_that_is_taken_during_its_recovery_is_not_overwritten(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    restore = Batch.restore

    def write_first(batch: Batch, key: bytes, *arguments: object, **options: object) -> object:
        site.client.put(key, "bob")
        return restore(batch, key, *arguments, **options)

    site.entry({"lock-raced": Proposal(5, 5, b"alice", (0, 0), days_ago_ms(0)).client_view()})
    monkeypatch.setattr(Batch, "restore", write_first)
    [row] = site.run("recover", "-o", "json").document["keys"]
    assert row["outcome"] == "conflict"
    assert site.client.get("lock-raced").value == b"bob"


@pytest.mark.ci
def test_a_saved_delete_of_a_lock_is_applied(site: Site) -> None:
    later = site.client.put("lock-released", "alice").revision + 1
    site.entry(
        {"lock-released": Proposal(later, later, None, (0, 0), days_ago_ms(0)).client_view()}
    )
    assert site.run("recover", "-o", "json").document["restored"] == 1
    assert not site.client.get("lock-released").siblings


@pytest.mark.ci
def test_a_key_that_cannot_be_written_fails_recover_until_it_can(
    site: Site, one_node: kvctl.Cluster
) -> None:
    site.entry({"rejected": value()})
    with one_node.disk("n1", full=True):
        result = site.run("recover", "-o", "json")
    assert result.code != ExitCode.DONE
    assert [row["outcome"] for row in result.document["keys"]] == ["unavailable"]
    assert site.run("doctor").code != ExitCode.DONE
    wait_until(lambda: site.run("recover").code == ExitCode.DONE)
    assert site.client.get("rejected").value == b"old"


@pytest.mark.ci
def test_records_that_a_node_saved_are_restored_with_all_their_siblings(site: Site) -> None:
    two, _ = put_version(value(), b"new", actor="n8#1", seen=EMPTY_CONTEXT, stamp_ms=days_ago_ms(0))
    site.lost_found.save_records([entry_of(two, b"saved")], "n1", "a test", may_be_last_copy=True)
    assert site.run("recover", "-o", "json").document["restored"] == 1
    assert sorted(site.client.get("saved").values) == [b"new", b"old"]


@pytest.mark.ci
def test_an_entry_that_cannot_be_listed_does_not_pass_as_empty(site: Site) -> None:
    entry = site.entry({"hidden": value()})
    (entry / "n1").chmod(0)
    with file_permissions_enforced():
        result = site.run("recover")
    (entry / "n1").chmod(0o700)
    assert result.code != ExitCode.DONE
    assert site.run("recover", "-o", "json").document["restored"] == 1


@pytest.mark.ci
def test_an_unreadable_check_is_repeated(site: Site) -> None:
    entry = site.entry(site.written("rechecked"))
    (entry / CHECK_FILE).write_text("{")
    [finding] = site.findings()
    assert "recover" in finding["fix"]
    assert site.run("recover").code == ExitCode.DONE
    assert site.lost_found.entries()[0].note.check.is_clean


def test_recover_restores_a_value_that_only_this_machine_takes_for_expired(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_ms = days_ago_ms(0)
    write = partial(put_version, EMPTY_OBJECT, b"v", actor="n9#1", seen=EMPTY_CONTEXT)
    live = write(stamp_ms=now_ms, expires_ms=now_ms + 1_800_000)[0]
    expired = write(stamp_ms=now_ms - 2000, expires_ms=now_ms - 1000)[0]
    site.entry({"live session": live, "expired session": expired})
    in_an_hour = type("time", (), {"time": lambda: time.time() + 3600})
    monkeypatch.setattr("kvctl.cluster.lost_found.recover.time", in_an_hour)
    assert site.run("recover", "-o", "json").document["restored"] == 1
    assert site.client.get("live session").expires_ms == now_ms + 1_800_000
