"""Tests for the comparison of the disks in a copied cluster."""

from contextlib import closing

import pytest

from kvctl_node.storage.outdated_disks import find_outdated_disks
from tests.unit.node.storage.stores import open_engine


@pytest.mark.parametrize(
    ("keys", "outdated"),
    [
        (["reaped_through", "reap_consented_through"], {"n1": 7}),
        (["clock_gc_watermark", "obsolete_through"], {"n1": 7}),
        (["reap_consented_through"], {}),
        (["reaped_through"], {}),
        (["obsolete_through"], {}),
    ],
    ids=["reap", "clock GC", "unfinished reap", "reap by 0.6.0", "clock GC by 0.7.0"],
)
def test_disk_is_outdated_only_if_it_missed_a_round_that_surely_finished(tmp_path, keys, outdated):
    for name, mark in (("n1", b"10"), ("n2", b"11")):
        with closing(open_engine(tmp_path / name)) as engine:
            for key, value in {"generation": b"7", **dict.fromkeys(keys, mark)}.items():
                engine.set_metadata(key, value)
            engine.commit()
    directories = {name: tmp_path / name for name in ("n1", "n2", "missing")}
    assert find_outdated_disks(directories) == outdated
