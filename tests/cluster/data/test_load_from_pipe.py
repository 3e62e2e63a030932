"""Tests that `load` stores data from a slow pipe and reports an accurate count after Ctrl-C."""

import json
import signal
import subprocess
from collections.abc import Iterator

import pytest

from kvctl.api import Cluster
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from tests.cluster.command_process import start_kvctl
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.mark.sample(every=2)
@pytest.mark.parametrize(
    ("prefix", "header", "row"),
    [("json:", "", '{"key":"json:%d","value":"x"}\n'), ("csv:", "key,value\n", "csv:%d,x\n")],
)
def test_records_are_stored_while_the_pipe_stays_open(
    prefix: str, header: str, row: str, two_nodes: Cluster
) -> None:
    client = two_nodes.client()
    with start_kvctl(two_nodes.home, "load", "-o", "json", stdin=subprocess.PIPE) as load:
        assert load.stdin is not None and load.stdout is not None
        load.stdin.write(header + "".join(row % number for number in range(50)))
        load.stdin.flush()
        wait_until(lambda: len(list(client.scan(prefix))) == 50)
        load.send_signal(signal.SIGINT)
        assert load.wait(timeout=DEADLINE_S) == -signal.SIGINT
        assert json.loads(load.stdout.read())["loaded"] == 50


@pytest.mark.ci
@pytest.mark.parametrize("is_repeated", [False, True])
def test_an_interrupted_load_accounts_for_every_write(
    is_repeated: bool, two_nodes: Cluster
) -> None:
    client, prefix = two_nodes.client(), f"interrupted:{is_repeated}:"
    loader = Loader(LoadTally(), in_flight=64)

    def entries() -> Iterator[InputEntry]:
        for number in range(200):
            if number == 100:
                assert loader.interrupt()
                if is_repeated:
                    assert not loader.interrupt()
                    raise KeyboardInterrupt
            yield InputEntry(number, 0, LoadedRecord(f"{prefix}{number}", (b"x",)))

    with pytest.raises(KeyboardInterrupt):
        loader.load(client, entries(), lambda _: None)
    assert loader.tally.loaded + loader.tally.indeterminate == 100
    assert bool(loader.tally.indeterminate) == is_repeated
    assert loader.tally.loaded <= len(list(client.scan(prefix))) <= 100
