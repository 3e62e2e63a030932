"""These tests search for a failure in a simulated cluster. See `kvctl help simulate`."""

import time
from contextlib import suppress

from lesson2_quorums import load_price, save_price

import kvctl

KEY = "price"
CLUSTER = {"nodes": 4, "replicas": 3, "r": 1, "w": 1, "mode": "sloppy"}
FAILURES = (kvctl.UnavailableError, kvctl.IndeterminateError, kvctl.ClusterUnreachableError)


@kvctl.simulate(**CLUSTER, faults=["partition"])
def test_no_customer_sees_a_stale_price(sim):
    def shop(client):
        # An earlier write with the default quorum can leave the old price on the fallback node.
        with kvctl.connect() as importer, suppress(*FAILURES):
            importer.put(KEY, "1", context=initial.context)
        save_price(client, KEY, 2)
        time.sleep(0.1)
        for _ in range(4):
            # Siblings make a read fail, which is allowed. They are the subject of lesson 3.
            with kvctl.connect() as customer, suppress(*FAILURES, kvctl.ConflictError):
                price = load_price(customer, KEY)
                assert price == 2, "a read missed an acknowledged write"

    initial = sim.client().put(KEY, "1")
    sim.run(shop)


@kvctl.simulate(**CLUSTER, faults=["node-crash"], runs=40)
def test_the_shop_stays_open_while_a_node_is_down(sim):
    def shop(client):
        for _ in range(8):  # A request may fail at the moment of a crash.
            with suppress(*FAILURES, kvctl.ConflictError):
                save_price(client, KEY, 2)
                return load_price(client, KEY)
        raise AssertionError("saving and loading a price must work with one replica down")

    sim.client().put(KEY, "1")
    (outcome,) = sim.run(shop)
    assert outcome.value == 2
