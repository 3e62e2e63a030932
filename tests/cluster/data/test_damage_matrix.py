"""Every kind of file in a home, damaged in every way, followed by kvctl's own advice.

The method is that of Ganesan et al., "Redundancy Does Not Imply Fault Tolerance", FAST 2017. Files
of one kind are damaged together, on one replica or on all.
"""

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from fnmatch import fnmatch
from pathlib import Path

import pytest

from kvctl.errors import ExitCode
from kvctl.paths import directory
from kvctl_node.config import node_layout
from tests.cli.cli_run import Command, CommandResult
from tests.support.unprivileged import file_permissions_enforced

NODE_FILES = {
    "database": ("data.sqlite",),
    "wal": ("data.sqlite-wal",),
    "sstable": ("sstables/*.sqlite",),
    "marker": ("disk.mark", "disk.seal"),
    "logs": (
        *("node.log*", "events.jsonl*", "traces.jsonl*", "stderr.log"),
        *("exit.json", "exit.room", "lock", "faults.json", "faults.damaged"),
    ),
}
SHARED_FILES = {
    "config": ("cluster.json", "removals.json"),
    "format": ("format", "version", "engine", "durability-chosen"),
    "keys": ("keys/*.key",),
    "locks": (
        *("lock", "faults.lock", "foreground", "slow-motion", "watches/*"),
        "../../registry.lock",
    ),
    "registry": ("../../registry.sqlite*", "../../registry.unreadable"),
    "sidecars": (
        "*gateway*",
        "autoscale.json",
        "deferred-*.log",
        "operator.jsonl*",
        "client-load.jsonl*",
    ),
    "history": ("history/ledger.*",),
    "lost+found": ("lost+found/*/*",),
}
"""Patterns relative to the cluster's directory."""
DATA_KINDS = ("database", "wal", "sstable")
VALUES = {f"k{number}": f"value-{number:02}-{'.' * 200}-end" for number in range(60)}
FLUSHED, OLDER = 40, 20
"""The number of keys in SSTables, and the number that an older version of a file knows."""
ADVICE_ROUNDS = 8


def change_one_byte(path: Path, _: bytes) -> None:
    content = bytearray(path.read_bytes())
    values = [found.start() for found in re.finditer(rb"value-[35]0", content)]
    if content:
        content[max(values, default=len(content) // 2)] ^= 0x21
    path.write_bytes(content)


DAMAGES: dict[str, Callable[[Path, bytes], object]] = {
    "missing": lambda path, _: path.unlink(),
    "unreadable": lambda path, _: path.chmod(0),
    "read-only": lambda path, _: path.chmod(0o400),
    "truncated": lambda path, _: path.write_bytes(path.read_bytes()[: path.stat().st_size // 3]),
    "byte": change_one_byte,
    "older": lambda path, older: path.write_bytes(older),
}
CASES = [
    pytest.param(kind, damage, nodes, damaged, id=f"{kind}-{damage}-{damaged}of{nodes}")
    for kind in (*NODE_FILES, *SHARED_FILES)
    for damage in DAMAGES
    for nodes, damaged in ([(1, 1), (3, 1), (3, 3)] if kind in NODE_FILES else [(1, 1)])
]


class User:
    """A user of one cluster, who does what kvctl says but never agrees to delete anything."""

    def __init__(self, run: Command, home: Path) -> None:
        self._run, self.home, self.cluster = run, home, home / "clusters" / "default"
        self.transcript = ""
        self.config_backup = b""

    def __call__(self, *arguments: str, stdin: bytes = b"") -> CommandResult:
        result = self._run(*arguments, stdin=stdin)
        self.transcript += f"$ kvctl {shlex.join(arguments)}\n{result.text[:900]}{result.stderr}\n"
        assert "internal error" not in result.text + result.stderr, self.transcript
        return result

    def must(self, *arguments: str, stdin: bytes = b"") -> CommandResult:
        result = self(*arguments, stdin=stdin)
        assert result.code == ExitCode.DONE, self.transcript
        return result

    def put(self, start: int, stop: int) -> None:
        records = "".join(f"{key}\t{VALUES[key]}\n" for key in list(VALUES)[start:stop]).encode()
        self.must("load", "--no-header", "-w", "all", "--in-flight", "1", stdin=records)

    def files(self, kind: str, nodes: int) -> list[Path]:
        if kind in SHARED_FILES:
            patterns = list(SHARED_FILES[kind])
        else:
            patterns = [f"nodes/n[1-{nodes}]/{name}" for name in NODE_FILES[kind]]
        return sorted({path.resolve() for name in patterns for path in self.cluster.glob(name)})

    def check_that_every_file_has_a_kind(self) -> None:
        known = {path for kind in (*NODE_FILES, *SHARED_FILES) for path in self.files(kind, 3)}
        files = {path.resolve() for path in self.home.rglob("*") if path.is_file()}
        assert {path for path in files - known if "lost+found" not in path.parts} == set()

    def follow(self, advice: str) -> None:
        """Run each command in the advice once, although several findings may name it."""
        if "restore cluster.json" in advice or "fix the file" in advice:
            (self.cluster / "cluster.json").write_bytes(self.config_backup)
            (self.cluster / "cluster.json").chmod(0o600)
        for program, *arguments in map(shlex.split, dict.fromkeys(re.findall("`(.*?)`", advice))):
            assert "wipe" not in arguments, self.transcript
            if program == "chmod":
                subprocess.run([program, *arguments], check=True)
            elif program == "kvctl" and "--purge" not in arguments:
                self(*arguments)

    def recover(self) -> list[dict]:
        """Follow the advice of `up` and `doctor` until it is exhausted. Return the findings."""
        followed: set[str] = set()
        for _ in range(ADVICE_ROUNDS):
            up = self("up", "-o", "json", "--timeout", "20s")
            if up.code != ExitCode.DONE:
                self.follow(up.error["hint"])
            else:  # With one replica, a corrupt SSTable waits for `salvage`.
                self.settle()
            doctor = self("doctor", "--fix", "-o", "json")
            findings = doctor.document["findings"] if doctor.stdout else []
            unfixed = [finding for finding in findings if not finding["fixed"]]
            advice = {finding["fix"] for finding in findings} - followed
            if not doctor.stdout:
                advice = {doctor.error["hint"]}
            if up.code == ExitCode.DONE and not advice:
                return unfixed
            followed |= advice
            self.follow("\n".join(sorted(advice)))
        pytest.fail(f"the advice leads to a dead end:\n{self.transcript}")

    def settle(self) -> None:
        """Read everything, so that the nodes notice any corruption, and let them repair it."""
        for _ in range(2):
            is_readable = self("scan", "-r", "all", "--keys-only").code == ExitCode.DONE
            if len(list(self.cluster.glob("nodes/n*"))) > 1:
                self.must("wait", "converged", "--timeout", "60s")
            if is_readable:
                return


@pytest.fixture
def user(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[User]:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    user = User(Command(monkeypatch), tmp_path / "home")
    try:
        with file_permissions_enforced():
            yield user
    finally:
        subprocess.run(["chmod", "-R", "u+rwX", user.home], check=True)
        user("down", "--purge")


def fill_and_stop(user: User, kind: str, nodes: int, *, needs_older: bool) -> dict[Path, bytes]:
    """Leave a stopped cluster with two SSTables and a commit log. Return older file contents."""
    user.must("up", "-n", str(nodes))
    user.config_backup = (user.cluster / "cluster.json").read_bytes()
    if kind == "logs":
        user.must("disk", "n1", "--delay", "1ms")
    elif kind == "sidecars":
        user.must("gateway", "redis", "--port", "0")
    elif kind == "lost+found":
        (user.cluster / "nodes/n1/sstables/copy.sqlite").write_text("an unlisted file")
        user.must("restart", "--all")
    user.put(0, OLDER)
    user.must("flush")
    if needs_older and kind == "database":
        user.must("restart", "--all")  # This moves the data out of the write-ahead log.
    older = {path: path.read_bytes() for path in user.files(kind, nodes)}
    user.put(OLDER, FLUSHED)
    user.must("flush")
    user.put(FLUSHED, len(VALUES))
    user.must(*(("kill", "--all") if kind == "wal" else ("down",)))
    return older


def keys_in(paths: list[Path]) -> set[str]:
    content = b"".join(path.read_bytes() for path in paths if path.is_file())
    return {key for key, value in VALUES.items() if value.encode() in content}


@pytest.mark.slow
@pytest.mark.sample(
    "database-byte-1of1",
    ci=("sstable-unreadable-1of1", "database-missing-1of1", "database-byte-3of3", "wal-byte-1of1"),
)
@pytest.mark.parametrize(("kind", "damage", "nodes", "damaged"), CASES)
def test_advice_recovers_what_survived(
    user: User, kind: str, damage: str, nodes: int, damaged: int
) -> None:
    older = fill_and_stop(user, kind, nodes, needs_older=damage == "older")
    user.check_that_every_file_has_a_kind()
    targets = user.files(kind, damaged)
    assert targets
    for path in targets:
        # An SSTable has no older version, so its predecessor takes its place.
        DAMAGES[damage](path, older.get(path, next(iter(older.values()), b"")))
    is_intact = damage in ("unreadable", "read-only") or kind not in DATA_KINDS or damaged < nodes
    survivors = set(VALUES)
    if not is_intact:
        log = keys_in([*user.files("database", nodes), *user.files("wal", nodes)])
        survivors = keys_in(user.files("sstable", nodes)) | (log - set(list(VALUES)[:FLUSHED]))

    findings = user.recover()

    found = {line["key"]: line["value"] for line in user.must("dump").lines}
    lost = VALUES.keys() - found.keys()
    assert found.items() <= VALUES.items()
    if lost:
        assert lost & survivors <= keys_in(list(user.cluster.glob("lost+found/**/*")))
    assert len(lost) <= (0 if is_intact else 1 if damage == "byte" else len(VALUES))
    assert not (lost & survivors and damage == "missing"), "intact files are fully recovered"
    problems = {finding["kind"] for finding in findings if not finding["informational"]}
    if lost:
        assert problems == {"lost_found"}, user.transcript
        assert "may have lost data" in user.must("status").text
        assert "data may be missing" in user.must("up").stderr
    else:
        assert problems <= (set() if is_intact and kind != "lost+found" else {"lost_found"})
    user.check_that_every_file_has_a_kind()


LATER_MS = 4_000_000_000_000
SITES = {"1": ("-n", "1"), "3": ("-n", "3"), "2dc": ("--dc", "a=3,b=3")}


def write_every_kind(user: User, group: str, round_number: int, *options: str) -> None:
    """Write the keys of one group. A round supersedes the last, or adds to it."""
    value = f"v{round_number}"
    user.must("put", f"{group}:plain", value, *options)
    user.must("put", f"lock:{group}", value)
    expiring = {"key": f"{group}:expiring", "value": value, "expires_ms": LATER_MS}
    user.must("load", *options, stdin=json.dumps(expiring).encode())
    user.must("incr", f"{group}:counter", str(10**round_number), *options)
    user.must("set", "add", f"{group}:set", value, *options)
    user.must("put", f"{group}:siblings", value, "--blind", *options)


def state_after(group: str, *rounds: int) -> dict[str, object]:
    values = [f"v{number}" for number in rounds]
    return {
        f"{group}:plain": values[-1:],
        f"lock:{group}": values[-1:],
        f"{group}:expiring": [(values[-1], LATER_MS)],
        f"{group}:counter": [str(sum(10**number for number in rounds))],
        f"{group}:set": [values],
        f"{group}:siblings": values,
    }


def state_of(user: User) -> dict[str, object]:
    def content(version: dict) -> object:
        value = version.get("elements", version["value"])
        return (value, version["expires_ms"]) if "expires_ms" in version else value

    lines = user("scan", "-r", "all", "-o", "jsonl").lines  # Siblings make it exit with code 6.
    return {line["key"]: sorted(map(content, line["siblings"])) for line in lines}


@pytest.mark.long
@pytest.mark.parametrize(("site", "transfer"), [("1", "none"), ("3", "load"), ("2dc", "restore")])
def test_advice_never_replaces_a_newer_write(user: User, site: str, transfer: str) -> None:
    """The databases are lost twice, and clients write before each recovery."""

    def lose_databases() -> None:
        user.must("wait", "converged", "--timeout", "60s")
        user.must("flush")
        user.must("down")
        for path in user.cluster.glob("nodes/*/data.sqlite"):
            path.unlink()
        user.must("up")
        user.settle()

    options, backup = (
        ("--level", "local") if site == "2dc" else (),
        str(user.home.parent / "backup"),
    )
    user.must("up", *SITES[site], "--linearizable", "lock:")
    write_every_kind(user, "transferred", 0, *options)
    user.must("backup", backup)
    for group in ("lost", "rewritten", "transferred"):
        write_every_kind(user, group, 1, *options)
    lose_databases()
    expected = state_after("lost", 1) | state_after("rewritten", 2)
    if transfer == "none":
        expected |= state_after("transferred", 0, 1)
    else:
        user.must(transfer, backup if transfer == "restore" else f"{backup}/records.jsonl.gz")
        write_every_kind(user, "transferred", 2, *options)
        expected |= state_after("transferred", 0, 2)
    write_every_kind(user, "rewritten", 2, *options)
    for _ in range(2):
        user.recover()
        assert state_of(user) == expected, user.transcript

    write_every_kind(user, "lost", 3, *options)
    lose_databases()
    for _ in range(2):
        user.recover()
        assert state_of(user) == expected | state_after("lost", 1, 3), user.transcript


def test_every_file_name_in_the_layout_has_a_kind() -> None:
    """Optional files, such as those of the gateways, do not occur in every case of the matrix."""
    node_files = {value for name, value in vars(node_layout).items() if name.endswith("_FILE")}
    node_files -= directory._KVCTL_ENTRIES  # The nodes also read some of the cluster's files.
    folders = {"keys", "watches", node_layout.NODES_FOLDER, directory.REMOVED_FOLDER, "lost+found"}
    folders |= {"history", "dashboard-warnings"}
    for names, kinds in ((node_files, NODE_FILES), (directory._KVCTL_ENTRIES, SHARED_FILES)):
        patterns = [pattern for group in kinds.values() for pattern in group]
        unlisted = {name for name in names if not any(fnmatch(name, each) for each in patterns)}
        assert unlisted <= folders
