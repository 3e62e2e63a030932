"""Tests that bulk commands complete on real nodes whose flushes cannot keep up."""

import json

import pytest

import kvctl
from kvctl.errors import ExitCode
from kvctl.transfer.writes.backpressure import BULK_IN_FLIGHT
from kvctl_node.config.loader import load_config
from tests.cli.cli_run import Command
from tests.support.waiting import attempts

RECORDS = 2 * BULK_IN_FLIGHT
"""More than one window, because a node admits a whole frame before it has a backlog."""


@pytest.mark.ci
def test_load_restore_and_delete_lose_no_record_to_a_flush_backlog(tmp_path, monkeypatch):
    config, records = tmp_path / "tiny.toml", tmp_path / "records.jsonl"
    storage = "[storage]\nmemtable_bytes = 16384\nfrozen_memtables_max = 1\n"
    config.write_text(storage + "".join(f'[[nodes]]\nname = "n{n}"\n' for n in (1, 2, 3)))
    with kvctl.Cluster(config=load_config(config)) as cluster, cluster.client() as client:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        run = Command(monkeypatch)

        def stored():
            return {result.text: result.value.decode() for result in client.scan(r="all")}

        # The flushes can keep up with a starved client. Each load has new values, so that an
        # earlier one cannot hide a lost record.
        for load, _ in enumerate(attempts("a load that meets a flush backlog")):
            expected = {f"k{number}": f"{load}{number:0500}" for number in range(RECORDS)}
            lines = [json.dumps({"key": key, "value": value}) for key, value in expected.items()]
            records.write_text("\n".join(lines))
            loaded = run("load", str(records))
            assert loaded.code == ExitCode.DONE, loaded.stderr
            assert stored() == expected
            if "waiting for" in loaded.stderr:
                break
        assert run("backup", str(tmp_path / "backup")).code == ExitCode.DONE
        assert run("del", "--prefix", "k").code == ExitCode.DONE
        assert stored() == {}
        assert run("restore", str(tmp_path / "backup")).code == ExitCode.DONE
        assert stored() == expected
