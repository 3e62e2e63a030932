"""These tests search for a failure in a simulated cluster. See `kvctl help simulate`."""

from functools import partial

from lesson3_cart import add_item, read_cart

import kvctl

CART = "cart:17"


@kvctl.simulate(faults=[], runs=5)
def test_a_read_merges_siblings_and_an_add_resolves_them(sim):
    client = sim.client()
    assert read_cart(client, CART) == set()
    client.put(CART, '["milk"]', blind=True)
    client.put(CART, '["bread", "eggs"]', blind=True)
    assert read_cart(client, CART) == {"bread", "eggs", "milk"}
    sim.run(partial(add_item, key=CART, item="tea"))
    assert len(client.get(CART).siblings) == 1, "the write must replace the versions that you read"
    assert read_cart(client, CART) == {"bread", "eggs", "milk", "tea"}


@kvctl.simulate(runs=100)
def test_no_added_item_is_lost(sim):
    items = ["eggs", "tea", "jam"]
    add_item(sim.client(), CART, "milk")
    outcomes = sim.run(*[partial(add_item, key=CART, item=item) for item in items])
    added = {item for item, outcome in zip(items, outcomes, strict=True) if outcome.ok}
    lost = sorted({"milk", *added} - read_cart(sim.client(), CART))
    assert not lost, "you replaced a write that you had not read"
