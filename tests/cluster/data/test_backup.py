"""Tests for restoring a backup to the same or another cluster, and for rejected restores."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command


@pytest.fixture
def kvctl_command(monkeypatch: pytest.MonkeyPatch) -> Command:
    return Command(monkeypatch)


def dump_values(command: Command, cluster: Cluster) -> dict[str, Any]:
    """Return the values of each key. Clocks are omitted, since rewriting a key advances them."""
    lines = map(json.loads, command("dump", "-c", cluster.name).stdout.splitlines())
    return {
        record["key"]: sorted(
            (str(version["value"]), version["enc"]) for version in record.get("siblings", (record,))
        )
        for record in lines
    }


def test_backup_restores_the_same_data_to_any_cluster(
    two_nodes: Cluster,
    kvctl_command: Command,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    monkeypatch.setenv("KVCTL_CLUSTER", two_nodes.name)
    with two_nodes.client() as client:
        for number in range(200):
            client.put(f"k{number}", b"\xff%d" % number)
        client.put("torn", "red", blind=True)
        client.put("torn", "blue", blind=True)
        client.delete("gone")
        before = dump_values(kvctl_command, two_nodes)
        dump_before = kvctl_command("dump", "--sort", "-c", two_nodes.name).stdout
        assert len(before["torn"]) == 2
        backup_dir = tmp_path / "new" / "backup"
        summary = kvctl_command("backup", str(backup_dir), "-o", "json").document
        assert (summary["keys"], summary["siblings"]) == (201, 1)
        assert kvctl_command("backup", str(backup_dir)).code == 2, "must not overwrite a backup"

        client.put("k1", "changed")
        client.delete("k2")
        client.put("later", "new")
        changed = dump_values(kvctl_command, two_nodes)

        corrupt_dir = tmp_path / "broken"
        shutil.copytree(backup_dir, corrupt_dir)
        content = bytearray((corrupt_dir / "records.jsonl.gz").read_bytes())
        content[len(content) // 2] ^= 1
        (corrupt_dir / "records.jsonl.gz").write_bytes(content)
        for directory, reason in (
            (corrupt_dir, "corrupt"),
            (tmp_path, "does not contain a complete backup"),
            (backup_dir, "not empty"),
        ):
            options = () if directory == backup_dir else ("--replace",)
            outcome = kvctl_command("restore", str(directory), *options)
            assert outcome.code == 2
            assert reason in outcome.stderr
        assert dump_values(kvctl_command, two_nodes) == changed

        assert kvctl_command("restore", str(backup_dir), "--replace").code == 0
        assert dump_values(kvctl_command, two_nodes) == before

    with Cluster(nodes=1) as other:
        monkeypatch.setenv("KVCTL_HOME", str(other.home))
        for options in (
            (),
            ("--replace",),
        ):  # The second restore simulates a retry after an interruption.
            assert kvctl_command("restore", str(backup_dir), *options).code == 0
            dump = kvctl_command("dump", "--sort", "-c", other.name).stdout
            assert dump == dump_before, "clocks and sibling order must match too"
        assert other.backup(tmp_path / "by a program").keys == 201
        other.client().put("later", "new")
        with pytest.raises(InvalidRequestError, match="not empty"):
            other.restore(tmp_path / "by a program")
        other.restore(tmp_path / "by a program", replace=True)
        assert kvctl_command("dump", "--sort", "-c", other.name).stdout == dump_before
