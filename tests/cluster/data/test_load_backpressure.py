"""Tests that bulk commands complete on real nodes whose flushes cannot keep up."""

import json

import pytest

import kvctl
from kvctl.errors import ExitCode
from kvctl.transfer.writes.backpressure import BULK_IN_FLIGHT
from kvctl_node.config.loader import load_config
from tests.cli.cli_run import Command

RECORDS = 2 * BULK_IN_FLIGHT
"""More than one window, because a node admits a whole frame before it has a backlog."""


@pytest.mark.ci
def test_load_restore_and_delete_lose_no_record_to_a_flush_backlog(tmp_path, monkeypatch):
    config, records = tmp_path / "tiny.toml", tmp_path / "records.jsonl"
    storage = "[storage]\nmemtable_bytes = 16384\nfrozen_memtables_max = 1\n"
    config.write_text(storage + "".join(f'[[nodes]]\nname = "n{n}"\n' for n in (1, 2, 3)))
    expected = {f"k{number}": f"{number:0500}" for number in range(RECORDS)}
    lines = [json.dumps({"key": key, "value": value}) for key, value in expected.items()]
    records.write_text("\n".join(lines))
    with kvctl.Cluster(config=load_config(config)) as cluster, cluster.client() as client:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        run = Command(monkeypatch)

        def stored():
            return {result.text: result.value.decode() for result in client.scan(r="all")}

        loaded = run("load", str(records))
        assert loaded.code == ExitCode.DONE, loaded.stderr
        assert "waiting for" in loaded.stderr
        assert stored() == expected
        assert run("backup", str(tmp_path / "backup")).code == ExitCode.DONE
        assert run("del", "--prefix", "k").code == ExitCode.DONE
        assert stored() == {}
        assert run("restore", str(tmp_path / "backup")).code == ExitCode.DONE
        assert stored() == expected
