"""What detours and hedged reads must achieve, and what they may cost.

A stall is a request that fails, is canceled, or takes longer than `STALL_S`.

**Stalls end.** Once a request has stalled for `REACTION_S`, no new request of that episode stalls.
A put is exempt while an earlier put of its key may still be applied, because it must follow that
one. `_can_be_bypassed` lists the situations in which the client cannot blame one node.

**The node gets its keys back.** The last puts go to the same nodes as without detours.

The costs are bounded for each episode of the fault, however long it lasts:

* Two more changes of coordinator for each key: one away from the node, and one back.
* One more conflict for each change. A put that failed can arrive after its successor has gone to
  another node, and a node that has just recovered may not have received the latest version.
* One more failed request for each key that moves, because its new coordinator may need a second
  round to replace versions that it had not seen. If no key moves, still one more: the two runs
  proceed at different speeds, so different requests meet the fault.

A node that responds promptly only some of the time has a new episode whenever the client can notice
a change, which takes `REACTION_S` and a request. With a short timeout, chance decides whether the
node's rejection arrives before the client marks the node as silent. Any two runs then differ, so
their costs are compared only if the client took a detour.
"""

from collections.abc import Iterator
from math import ceil

from tests.simulation.slow_nodes.run import RECOVERY_REQUESTS, Observations, Request, Run
from tests.simulation.slow_nodes.scenario import DEFAULT_TIMEOUT_S, NODE_FAULTS, Scenario

STALL_S = 0.1
REACTION_S = 0.4
CHECKS_SENT_S = 0.15
SLOW_DELAY_S = 0.3
"""A node with a shorter delay may respond before the client has compared it with its peers."""
_DELAY_FAULTS = ("slow turns", "slow peer links", "slow replies")


def find_violations(scenario: Scenario) -> list[str]:
    """Run a scenario with and without the client's reactions, and describe each broken property."""
    actual = Run(scenario).observe()
    # A run that is within the bounds of a flawless one is within those of any other.
    worse = _compare(scenario, actual, Observations())
    if worse:
        worse = _compare(scenario, actual, Run(scenario, reacts=False).observe())
    return [*_late_stalls(scenario, actual), *worse]


def _compare(scenario: Scenario, actual: Observations, plain: Observations) -> list[str]:
    return [*_keys_not_returned(actual, plain), *_excess_costs(scenario, actual, plain)]


def _is_stalled(request: Request) -> bool:
    return request.has_failed or request.ended_s - request.started_s > STALL_S


def _can_be_bypassed(scenario: Scenario) -> bool:
    is_delay = scenario.fault in _DELAY_FAULTS
    if scenario.fault not in NODE_FAULTS or (is_delay and scenario.delay_s < SLOW_DELAY_S):
        return False
    # Without an event loop, the client runs only during a call. One call must be long enough to
    # send the health checks and, if the node answers them at all, to see that it is late.
    call_min_s = REACTION_S if is_delay else CHECKS_SENT_S
    return scenario.interface == "asyncio" or scenario.patience_s >= call_min_s


def _late_stalls(scenario: Scenario, actual: Observations) -> Iterator[str]:
    if not _can_be_bypassed(scenario):
        return
    for start_s, end_s in scenario.episodes:
        stalls = [
            request
            for request in actual.requests
            if start_s <= request.started_s < end_s
            and _is_stalled(request)
            and not _must_follow(request, scenario, actual)
        ]
        late = [stall for stall in stalls if stall.started_s > stalls[0].started_s + REACTION_S]
        if late:
            yield (
                f"stalls: {len(late)} after the one at {stalls[0].started_s:.2f} s, "
                f"starting with {late[0]}"
            )


def _must_follow(put: Request, scenario: Scenario, actual: Observations) -> bool:
    """Return whether a put began while an earlier one of its key was unanswered."""
    for earlier in actual.requests:
        if put.is_put and earlier.is_put and earlier.key == put.key:
            is_canceled = earlier.has_failed and scenario.cancel_after_s and earlier.node
            ends_s = earlier.started_s + scenario.timeout_s if is_canceled else earlier.ended_s
            if earlier.started_s < put.started_s < ends_s:
                return True
    return False


def _keys_not_returned(actual: Observations, plain: Observations) -> Iterator[str]:
    def misplaced(observed: Observations) -> list[Request]:
        puts = [put for put in observed.requests[-RECOVERY_REQUESTS // 4 :] if put.is_put]
        return [put for put in puts if put.node != observed.first_replicas[put.key]]

    if (puts := misplaced(actual)) and not misplaced(plain):
        yield f"recovery: {puts[-1]} still avoids its first replica"


def _count_episodes(scenario: Scenario) -> int:
    is_borderline = scenario.fault in _DELAY_FAULTS and scenario.delay_s < SLOW_DELAY_S
    # A node with slow turns responds at once if it has been idle for a turn.
    longest_gap_s = scenario.gap_s * (1 + scenario.jitter)
    can_rest = scenario.fault == "slow turns" and longest_gap_s > scenario.delay_s
    if is_borderline or can_rest:
        period_s = max(scenario.gap_s, REACTION_S)
        return sum(ceil((end_s - start_s) / period_s) for start_s, end_s in scenario.episodes)
    return len(scenario.episodes)


def _excess_costs(scenario: Scenario, actual: Observations, plain: Observations) -> Iterator[str]:
    if scenario.timeout_s < DEFAULT_TIMEOUT_S and not actual.has_detoured:
        return
    episodes = _count_episodes(scenario)
    moved = [key for key in actual.first_replicas if actual.coordinator_changes(key)]
    costs = [
        ("failures", actual.failures, plain.failures, episodes * max(len(moved), 1)),
        ("conflicts", len(actual.conflicts), len(plain.conflicts), 2 * episodes * len(moved)),
    ]
    for key in moved:
        changes = actual.coordinator_changes(key), plain.coordinator_changes(key)
        costs.append((f"coordinator changes of {key.decode()}", *changes, 2 * episodes))
    for name, cost, plain_cost, allowance in costs:
        if cost > plain_cost + allowance:
            yield f"{name}: {cost}, but {plain_cost} without detours (at most {allowance} more)"
