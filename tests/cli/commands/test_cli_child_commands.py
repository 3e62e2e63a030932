"""Tests of the cluster that the command of `update` or `--merge` selects."""

import os

import pytest

from kvctl.extensions.targets import client_adapter
from tests.cli.stopped_cluster import make_cluster
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

PRINT_SELECTION = 'printf "%s %s" "${KVCTL_CLUSTER-unset}" "${KVCTL_HOME-unset}"'


@pytest.mark.parametrize("exported", [None, "shop"])
@pytest.mark.parametrize(
    "words",
    [
        ("update", "doc", "--default", "", "--", "sh", "-c", PRINT_SELECTION),
        ("resolve", "doc", "--merge", PRINT_SELECTION),
    ],
)
def test_the_child_selects_the_same_cluster(kvctl, simulated, home, monkeypatch, words, exported):
    make_cluster()
    monkeypatch.chdir(home.parent)
    monkeypatch.setenv("KVCTL_HOME", home.name)  # The child may change its directory.
    if exported:
        monkeypatch.setenv("KVCTL_CLUSTER", exported)
    if words[0] == "resolve":
        simulated.write_siblings("doc", b"a", b"b")
    assert kvctl("-c", "demo", *words).code == 0
    assert simulated.values("doc") == [f"demo {home}".encode()]
    assert os.environ.get("KVCTL_CLUSTER") == exported


def test_a_merge_for_an_external_store_selects_no_cluster(kvctl, shop, monkeypatch):
    monkeypatch.setattr(client_adapter, "open_target", lambda *_: MemoryTarget())
    record = b'{"key":"k","siblings":[{"value":"a"},{"value":"b"}]}'
    merge = 'test -z "${KVCTL_CLUSTER-}" && printf merged'
    assert kvctl("load", "--target", "redis://", "--merge", merge, stdin=record).code == 0
