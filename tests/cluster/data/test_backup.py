"""A backup brings back what was there, here or in another cluster, or it is refused."""

from __future__ import annotations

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


def records(command: Command, cluster: Cluster) -> dict[str, Any]:
    """Key → its values; clocks left out, which count on where a key had been written before."""
    lines = map(json.loads, command("dump", "-c", cluster.name).stdout.splitlines())
    return {
        one["key"]: sorted(
            (str(each["value"]), each["enc"]) for each in one.get("siblings", (one,))
        )
        for one in lines
    }


def test_a_backup_fills_any_cluster_with_what_was_there(
    two_nodes: Cluster,
    kvctl_command: Command,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    with two_nodes.client() as client:
        for number in range(200):
            client.put(f"k{number}", b"\xff%d" % number)
        client.put("torn", "red", blind=True)
        client.put("torn", "blue", blind=True)
        client.delete("gone")
        before = records(kvctl_command, two_nodes)
        dump_before = kvctl_command("dump", "--sort", "-c", two_nodes.name).stdout
        assert len(before["torn"]) == 2
        place = tmp_path / "new" / "backup"
        said = kvctl_command("backup", str(place), "-o", "json").document
        assert (said["keys"], said["siblings"]) == (201, 1)
        assert kvctl_command("backup", str(place)).code == 2, "it is not overwritten"

        client.put("k1", "changed")
        client.delete("k2")
        client.put("later", "new")
        changed = records(kvctl_command, two_nodes)

        broken = tmp_path / "broken"
        shutil.copytree(place, broken)
        content = bytearray((broken / "records.jsonl.gz").read_bytes())
        content[len(content) // 2] ^= 1
        (broken / "records.jsonl.gz").write_bytes(content)
        for directory, reason in (
            (broken, "corrupt"),
            (tmp_path, "does not contain a complete backup"),
            (place, "not empty"),
        ):
            options = () if directory == place else ("--replace",)
            outcome = kvctl_command("restore", str(directory), *options)
            assert outcome.code == 2
            assert reason in outcome.stderr
        assert records(kvctl_command, two_nodes) == changed

        assert kvctl_command("restore", str(place), "--replace").code == 0
        assert records(kvctl_command, two_nodes) == before

    with Cluster(nodes=1) as other:
        monkeypatch.setenv("KVCTL_HOME", str(other.home))
        for options in ((), ("--replace",)):  # the second time, as after an interruption
            assert kvctl_command("restore", str(place), *options).code == 0
            dump = kvctl_command("dump", "--sort", "-c", other.name).stdout
            assert dump == dump_before, "clocks and the order of siblings included"
        assert other.backup(tmp_path / "by a program").keys == 201
        other.client().put("later", "new")
        with pytest.raises(InvalidRequestError, match="not empty"):
            other.restore(tmp_path / "by a program")
        other.restore(tmp_path / "by a program", replace=True)
        assert kvctl_command("dump", "--sort", "-c", other.name).stdout == dump_before
