"""Tests of the recipe for extending a TTL, as the `expiry` page prints it."""

import re
from collections.abc import Callable
from typing import Any

import pytest

import kvctl
from tests.unit.manual.generated import ROOT

pytestmark = pytest.mark.slow
Renew = Callable[..., bytes | None]


@pytest.fixture(scope="module")
def renew() -> Renew:
    page = (ROOT / "kvctl/manual/guides/expiry.md").read_text(encoding="utf-8")
    [code] = re.findall(r"(?s)```python\n(.*?)```", page)
    names: dict[str, Any] = {}
    exec(code, names)
    return names["read_and_renew"]


def test_parallel_renewals_keep_the_session_readable(renew: Renew) -> None:
    sibling_counts = []

    @kvctl.simulate(runs=5, faults=[])
    def parallel(sim: kvctl.Simulation) -> None:
        def request(client: kvctl.Client) -> None:
            assert renew(client, "session", 600) == b"alice"

        client = sim.client()
        client.put("session", "alice", ttl_s=60)
        first_expiry_ms = client.get("session").siblings[0].expires_ms
        assert all(outcome.ok for outcome in sim.run(request, request, request))
        sibling_counts.append(len(client.get("session").siblings))
        request(client)
        [version] = client.get("session").siblings
        assert version.expires_ms > first_expiry_ms + 500_000

    parallel()
    assert max(sibling_counts) > 1, "no run had the race"


@kvctl.simulate(runs=1, faults=[])
def test_a_renewal_undoes_no_logout_and_hides_no_change(sim, renew: Renew) -> None:
    def renew_late(client: kvctl.Client) -> None:
        """Complete two renewals whose reads came before a logout and a change."""
        contexts = {key: client.put(key, "alice").context for key in ("ended", "changed")}
        client.delete("ended")
        client.put("changed", "bob")
        for key, context in contexts.items():
            client.put(key, "alice", context=context, ttl_s=600)

    sim.run(renew_late)
    client = sim.client()
    assert renew(client, "absent", 600) is None
    assert renew(client, "ended", 600) is None
    with pytest.raises(kvctl.ConflictError):
        renew(client, "changed", 600)
