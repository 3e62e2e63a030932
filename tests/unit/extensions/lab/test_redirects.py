"""A lab client without `--via` is served where most of its key's primary replicas are."""

import pytest

from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings

pytestmark = pytest.mark.slow


def partitioned(*steps: str) -> Run:
    """Return a run in which n2 is cut off from n4 and n5, the other primaries of `cart`."""
    setup = ["put cart old -w 3", "settle", "cut n1,n2 n3,n4,n5", *steps, "time 6s"]
    return Run(parse_settings(["nodes=5"]), setup)


def request(run: Run, step: str) -> str:
    return "\n".join([*run.take(step).events, *run.take("settle").events])


def test_a_redirect_is_shown_and_the_client_reads_its_write():
    run = partitioned()
    put = request(run, "put cart new")
    assert "n2 redirected the client (n2 reaches too few primary replicas" in put
    assert "n4 has 2 of 2 required responses, but waits for a primary replica" in put
    assert "n4 replied to the client: OK (stored on n4, n3 and n5" in put
    get = request(run, "get cart")
    assert "replied to the client: new (" in get
    assert "possibly stale" not in get


def test_via_keeps_a_client_with_the_minority():
    run = partitioned()
    request(run, "put cart left --via n2")
    request(run, "put cart right")
    get = request(run, "get cart --via n2")
    assert "redirected" not in get
    assert "n2 replied to the client: left (read from n2 and n1; possibly stale)" in get


def test_fallback_nodes_serve_a_client_if_no_node_has_a_majority():
    run = partitioned("crash n5")
    put = request(run, "put cart new")
    assert "resent the request to n2 to use fallback nodes" in put
    assert "n2 replied to the client: OK (stored on n2 and n1" in put
