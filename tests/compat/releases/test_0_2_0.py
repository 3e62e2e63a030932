"""Programs written against 0.2.0: backups, membership, settings, scenarios and fixtures."""

import pytest

pytestmark = pytest.mark.long

SCENARIO = """
title = "One write"
summary = "Write a key."
question = "How many versions does it have?"
conclusion = "One."
keys = ["cart"]
[cluster]
nodes = 3
[[step]]
run = "kvctl put $cart milk -o json"
check = [{ claim = "there is one version", value = "siblings", equals = 1 }]
"""


def test_operations(shell):
    shell(r"""
        kvctl up -n 3 -q
        kvctl put user:1 alice
        kvctl backup monday
        kvctl put user:1 bob
        kvctl restore monday --replace
        kvctl node add --count 1
        kvctl status -o json | prints n4 json '["nodes"][3]["id"]'
        kvctl node rm n4
        prints alice kvctl get user:1
        kvctl config set r=1 w=3
        prints 3 kvctl config get quorum.w
        kvctl metrics | grep '^kvctl_keys{'
        exits 124 kvctl wait 'seen n1=down' --timeout 200ms
        exits 9 kvctl exec -- sh -c 'exit 9'
    """)


def test_scenario_file(shell, tmp_path):
    (tmp_path / "mine.toml").write_text(SCENARIO)
    shell("kvctl run mine.toml --timing fast")


@pytest.mark.parametrize("name", [b"alice", b"bob"])
def test_the_shared_cluster_is_reset(kvctl_proc, kvctl_client, name):
    assert not kvctl_proc.faults()
    assert not kvctl_client.get("user:1").found
    kvctl_client.put("user:1", name)
    assert kvctl_client.get("user:1").value == name
    kvctl_proc.partition(["n1"], ["n2", "n3"])
