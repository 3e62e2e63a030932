"""Programs written against 0.18.0: stale reads, `get --newline`, `resolve` and `node remove`."""

import pytest

pytestmark = pytest.mark.long


def test_a_get_without_a_quorum_may_be_stale(shell):
    shell(r"""
        kvctl up -n 3
        kvctl put user:1 alice -w 3
        kvctl config set allow_stale true
        kvctl kill n1 n2
        prints alice kvctl get user:1
        kvctl get user:1 --json | grep '"possibly_stale": *true' >/dev/null
    """)


def test_scripts_read_a_line_and_resolve_with_a_value(shell):
    shell(r"""
        kvctl up -n 3
        kvctl put cart:1 milk
        same 1 "$(kvctl get cart:1 --newline | wc -l)" 'get --newline'
        kvctl put cart:1 eggs --blind
        kvctl resolve cart:1 milk,eggs
        prints milk,eggs kvctl get cart:1
    """)


def test_node_remove_decommissions_a_node(shell):
    shell(r"""
        kvctl up -n 4
        kvctl put user:1 alice
        kvctl node remove n4
        prints alice kvctl get user:1
    """)
