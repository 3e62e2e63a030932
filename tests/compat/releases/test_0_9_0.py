"""Programs written against 0.9.0: simulated outages, health checks, `scan -0` and `lost+found`."""

import pytest
import redis

import kvctl

pytestmark = pytest.mark.long


def test_a_listed_outage_outlasts_the_retries_of_a_default_client(port):
    @kvctl.simulate(redis=True, faults=["outage"], network="deny")
    def search(sim):
        cache = redis.Redis("127.0.0.1", port)
        sim.run(lambda: cache.set("color", "red"))
        assert cache.get("color") == b"red"

    with pytest.raises(AssertionError):
        search()


def test_the_health_check_and_nul_separated_keys(shell):
    shell("""
        kvctl up -n 3
        kvctl put 'a b' 1
        same 'a b|' "$(kvctl scan -0 | tr '\\0' '|')" scan
        kvctl status --check-quorum
        prints '-q --timeout 5' kvctl exec /bin/echo -q --timeout 5
        kvctl kill n2 n3
        exits 1 kvctl status --check-quorum
    """)


def test_lost_records_can_be_loaded_from_the_file_that_doctor_writes(shell):
    shell("""
        kvctl up -n 1
        kvctl put color red
        kvctl flush
        kvctl down
        cluster=$KVCTL_HOME/clusters/default
        rm "$cluster"/nodes/n1/data.sqlite*
        kvctl up
        exits 1 kvctl doctor --fix
        kvctl load "$cluster"/lost+found/*/records.jsonl
        prints red kvctl get color
    """)
