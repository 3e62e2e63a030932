"""Tests for the requests that the pytest plugin lists in the report of a failed test."""

import pytest

import kvctl
from kvctl.extensions.pytest_plugin.failure_report import ELEMENTS_MAX, format_request
from tests.support.simulated_store import simulated_store


@pytest.mark.ci
def test_every_kind_of_request_is_shown_with_its_arguments_and_outcome(tmp_path):
    def last_line():
        return format_request(client.remembered[-1])

    with simulated_store(tmp_path) as store:
        client = store.client
        client.remember(1)
        client.increment("hits", 41)
        assert last_line().startswith("incr hits by 41: ")

        client.set_add("tags", *(f"tag{number}" for number in range(20)))
        assert last_line().startswith("set add tags ")
        client.set_remove("tags", "tag0")
        assert last_line().startswith("set rm tags {'tag0'}: ")
        client.get("tags")
        assert last_line().count("'tag") == ELEMENTS_MAX

        for condition, shown in ({"if_revision": 977}, "977"), ({"if_value": "ann"}, "'ann'"):
            with pytest.raises(kvctl.ConditionFailedError):
                client.put("lock", "bob", **condition)
            assert f"{shown}: ConditionFailedError" in last_line()

        list(client.scan())
        assert last_line().startswith("scan: ")

        with client.batch() as batch:
            pending = batch.put("k", "v")
            in_flight = format_request(pending)
            assert not pending.done, "the report must not wait for a request"
        assert in_flight != format_request(pending)
