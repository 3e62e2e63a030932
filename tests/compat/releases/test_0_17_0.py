"""Programs written against 0.17.0: request counts, `watch --exact`, and reads that are refused."""

import pytest

pytestmark = pytest.mark.long


def test_scripts_observe_requests_and_operator_actions(shell):
    shell(r"""
        kvctl up -n 3
        kvctl put job:1 queued
        kvctl put job:10 done
        same 1 "$(kvctl watch job:1 --exact --initial --for 1s --json | wc -l)" 'watch --exact'
        kvctl metrics | grep '^kvctl_requests_total.*put' >/dev/null
        kvctl kill n3
        kvctl events --json | grep operator_killed >/dev/null
    """)


def test_a_scenario_sleeps(shell):
    shell(r"""
        kvctl up
        printf '%s\n' 'title = "A pause"' '[[step]]' 'sleep = "100ms"' \
            '[[step]]' 'run = "kvctl put slept yes -o json"' \
            '[[step.check]]' 'claim = "written"' 'value = "key"' 'equals = "slept"' >pause.toml
        kvctl -c default run pause.toml
        prints yes kvctl get slept
    """)


def test_a_get_is_refused_by_default_if_only_one_replica_has_the_key(shell):
    shell(r"""
        kvctl up -n 3
        kvctl put user:1 alice -w 3
        kvctl kill n1 n2
        exits 3 kvctl get user:1
        prints alice kvctl get user:1 -r 1
    """)
