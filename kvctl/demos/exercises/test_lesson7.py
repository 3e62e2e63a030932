"""These tests search for a failure in a simulated cluster. See `kvctl help simulate`."""

import json

import pytest
from lesson7_transfer import transfer

import kvctl


def payment(transfer_id, source, target, amount):
    def pay(client):
        return transfer(client, transfer_id, source, target, amount)

    pay.__name__ = transfer_id  # the name in a failure's timeline
    return pay


def open_accounts(sim):
    client = sim.client()
    client.put("a", '{"balance": 100}')
    client.put("b", '{"balance": 0}')
    return client


def balances(client):
    return [json.loads(client.get(key).value)["balance"] for key in "ab"]


@kvctl.simulate(linearizable=[""], runs=100)
def test_a_repeated_transfer_moves_the_money_once(sim):
    client, rent = open_accounts(sim), payment("rent", "a", "b", 60)
    if any(outcome.ok for outcome in sim.run(rent, rent)):
        assert balances(client) == [40, 60], "a call returned, so the money must have moved once"
    assert rent(client) is True
    assert balances(client) == [40, 60], "a repeated call must finish the transfer exactly once"


@pytest.mark.parametrize(("amount", "expected"), [(50, [0, 100]), (70, [30, 70])])
@kvctl.simulate(linearizable=[""], runs=50)
def test_concurrent_transfers_neither_lose_money_nor_overdraw(sim, amount, expected):
    client = open_accounts(sim)
    payments = [payment(name, "a", "b", amount) for name in ("rent", "fees")]
    outcomes = sim.run(*payments)
    assert min(balances(client)) >= 0, "an account is overdrawn"
    # Check before repeating the calls, because a repeated call can restore a lost credit.
    paid = amount * sum(outcome.ok and outcome.value for outcome in outcomes)
    assert balances(client)[1] >= paid, "a transfer returned True, but its money is missing"
    results = [pay(client) for pay in payments]
    for outcome, result in zip(outcomes, results, strict=True):
        assert not outcome.ok or outcome.value == result, "a repeated call changed its result"
    assert balances(client) == expected
    assert sum(results) * amount == expected[1], "the results do not match the money that moved"


@kvctl.simulate(linearizable=[""], runs=50)
def test_a_refused_transfer_stays_refused(sim):
    client = open_accounts(sim)
    rent, refund = payment("rent", "a", "b", 60), payment("refund", "b", "a", 10)
    _, *outcomes = sim.run(rent, refund, refund)
    rent(client)
    results = {refund(client), *(outcome.value for outcome in outcomes if outcome.ok)}
    assert len(results) == 1, "the refund was both refused and paid"
    assert balances(client) == ([50, 50] if True in results else [40, 60])
