"""Tests for the comparison of the disks in a copied cluster."""

from contextlib import closing

import pytest

from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.storage.outdated_disks import find_outdated_disks, needs_rebuild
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


def test_disk_whose_schema_is_not_valid_utf8_needs_a_rebuild(tmp_path):
    with closing(open_engine(tmp_path)) as engine:
        engine.commit()
    assert not needs_rebuild(tmp_path, is_locked=False)
    database = tmp_path / DATABASE_FILE
    database.write_bytes(database.read_bytes().replace(b"CREATE TABLE", b"CREATE \xffABLE"))
    assert needs_rebuild(tmp_path, is_locked=False)
