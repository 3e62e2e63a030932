"""Tests that the put coordinator makes only the transitions that its table declares."""

import pytest

from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.put_states import TRANSITIONS, PutState
from tests.simulation.cases import FULL_FRAMES, ISOLATED_COORDINATORS, RACES
from tests.simulation.seeds import run_seed


@pytest.mark.long
def test_puts_visit_every_state_through_declared_transitions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    observed: set[tuple[PutState, PutState]] = set()

    def record_transition(self: PutCoordinator, name: str, value: object) -> None:
        if isinstance(value, PutState) and hasattr(self, name):
            observed.add((self._state, value))
            assert self.answered == (value in (PutState.DRAINING, PutState.CONFIRMING))
        object.__setattr__(self, name, value)

    monkeypatch.setattr(PutCoordinator, "__setattr__", record_transition)
    for seed in range(10):
        for circumstances in (RACES, ISOLATED_COORDINATORS, FULL_FRAMES):
            assert run_seed(seed, override=circumstances).violation is None
            assert observed <= TRANSITIONS.keys()
            if {state for transition in observed for state in transition} == set(PutState):
                return
    pytest.fail(f"not every state was visited: {observed}")
