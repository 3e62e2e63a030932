"""These tests search for a failure in a simulated cluster. See `kvctl help simulate`."""

from functools import partial

from lesson6_account import withdraw

import kvctl

KEY = "account:ann"


def withdraw_concurrently(sim, *amounts):
    """Return the outcomes of withdrawals from a balance of 100, and the final balance."""
    sim.client().put(KEY, "100")
    outcomes = sim.run(*[partial(withdraw, key=KEY, amount=amount) for amount in amounts])
    return outcomes, int(sim.client().get(KEY).value)


@kvctl.simulate(linearizable=["account:"], faults=[], runs=20)
def test_two_withdrawals_cannot_spend_the_same_money(sim):
    outcomes, balance = withdraw_concurrently(sim, 70, 70)
    assert {outcome.value for outcome in outcomes} == {True, False}, "exactly one must succeed"
    assert balance == 30


@kvctl.simulate(linearizable=["account:"], faults=[], runs=20)
def test_a_withdrawal_that_loses_races_succeeds_if_money_remains(sim):
    outcomes, balance = withdraw_concurrently(sim, 20, 20, 20, 20, 20)
    assert all(outcome.value for outcome in outcomes), "try again after a failed condition"
    assert balance == 0


@kvctl.simulate(linearizable=["account:"], runs=100)
def test_a_write_with_an_unknown_outcome_is_not_repeated(sim):
    outcomes, balance = withdraw_concurrently(sim, 10, 10)
    confirmed = sum(outcome.value is True for outcome in outcomes)
    unknown = sum(not outcome.ok for outcome in outcomes)
    assert balance <= 100 - 10 * confirmed, "a confirmed withdrawal was not subtracted"
    assert balance >= 100 - 10 * (confirmed + unknown), "too much was subtracted"
