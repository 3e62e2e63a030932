"""Programs written against 0.10.0: `recover`, `--explain` as JSON, and paced benchmarks."""

import pytest

pytestmark = pytest.mark.long


def test_recover_restores_lost_records_and_keeps_a_newer_write(shell):
    shell("""
        kvctl up -n 1
        kvctl put color red
        kvctl put size small
        kvctl flush
        kvctl down
        rm "$KVCTL_HOME"/clusters/default/nodes/n1/data.sqlite*
        kvctl up
        kvctl put size large
        exits 1 kvctl recover --dry-run
        exits 1 kvctl get color
        exits 1 kvctl recover --export skipped.jsonl -o json >report.json
        prints 1 json '["restored"]' <report.json
        prints red kvctl get color
        prints large kvctl get size
        prints size json '["key"]' <skipped.jsonl
    """)


def test_explanations_as_json(shell):
    shell("""
        kvctl up -n 1
        same "['n1']" "$(kvctl put a 1 --explain -o json | json '["explanation"]["primaries"]')" put
        same "['n1']" "$(kvctl get a --explain -o json | json '["explanation"]["primaries"]')" get
    """)


def test_a_paced_and_verified_benchmark(shell):
    shell("""
        kvctl up -n 1
        kvctl bench --rate 20 --time 1s --keys 20 --verify -o json >result.json
        prints 0 json '["errors"]' <result.json
    """)
