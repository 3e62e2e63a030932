"""Tests of the results of injecting and healing a fault."""

import copy
import pickle

import pytest

from kvctl import Healed, Injected, LinkFault

FAULT = LinkFault(id="f1", kind="link", links=(("n1", "n2"),), delay_ms=5)


@pytest.mark.parametrize(
    "clone", [copy.copy, copy.deepcopy, lambda result: pickle.loads(pickle.dumps(result))]
)
def test_results_survive_copying_and_pickling(clone) -> None:
    injected = clone(Injected(FAULT, ("n1",), ("n2",), heal=lambda _: None))
    assert (injected, injected.fault) == ("f1", FAULT)
    assert (injected.told, injected.later) == (("n1",), ("n2",))
    healed = clone(Healed([FAULT], ("n2",)))
    assert (healed.faults, healed.later) == ((FAULT,), ("n2",))
