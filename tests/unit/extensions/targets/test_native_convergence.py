"""Tests that a check waits for its own keys to converge, and for no others."""

from kvctl.cluster.monitoring.wait import check_converged
from kvctl.extensions.targets.native_convergence import KeysConverged
from kvctl_node.protocol.admin_messages import HINTS_HOLD, HoldHints
from tests.support.simulated_store import SimulatedStore


def test_only_earlier_hints_and_the_given_keys_prolong_the_wait(tmp_path) -> None:
    store = SimulatedStore(tmp_path)
    client, nodes = store.client, store.admin_client()
    for key in ("idle", "busy"):
        client.put(key, "old", w="all")
    store.nodes.run_for(3)
    idle = KeysConverged(["idle", "never written"], client.describe)
    both = KeysConverged(["busy", "idle"], client.describe)
    assert idle(nodes) is both(nodes) is None

    nodes.query(dict.fromkeys(nodes.names, HoldHints(True)), HINTS_HOLD)
    store.nodes.isolate(["n3"])
    store.nodes.run_for(6)
    client.put("busy", "new", via="n1")
    store.nodes.heal()
    store.nodes.run_for(6)

    assert check_converged(nodes)
    assert idle(nodes) is None
    assert "busy" in both(nodes).reason
    assert "hints" in KeysConverged(["idle"], client.describe)(nodes).reason
