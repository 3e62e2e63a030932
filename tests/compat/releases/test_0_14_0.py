"""Programs written against 0.14.0: the verdict of `inspect`, uppercase quorum options and dumps."""

import pytest

pytestmark = pytest.mark.long


def test_a_stale_replica_is_named_and_a_dump_is_copied(shell):
    shell("""
        kvctl up -n 3 -N 3 -R 2 -W 2
        kvctl put cart milk -W 3
        kvctl inspect cart -o json >copies.json
        prints converged json "['verdict']" <copies.json
        kvctl kill n3
        kvctl put cart eggs -W 2
        prints eggs kvctl get cart -R 2
        kvctl inspect cart -o json >copies.json
        prints stale json "['verdict']" <copies.json
        kvctl dump -R 2 >dump.jsonl
        kvctl del cart
        kvctl load dump.jsonl --format dump
        prints eggs kvctl get cart
    """)


def test_the_verdict_and_clocks_in_python(kvctl_proc, kvctl_client):
    assert kvctl_proc.inspect("a").verdict == "absent"
    kvctl_client.put("a", "1", w=3, via="n1")
    document = kvctl_proc.inspect("a")
    assert document.verdict == "converged"
    assert all(len(copy.clock) == 1 and not copy.unseen for copy in document.nodes.values())
    assert not kvctl_proc.status().slow_motion
