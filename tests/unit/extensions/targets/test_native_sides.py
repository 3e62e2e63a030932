"""A check sends some of its requests to each side of a partition."""

import random

import pytest

from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.native_sides import ClientSides
from kvctl_node.errors import UnavailableError

NODES = ("n1", "n2", "n3", "n4", "n5")
PARTITION = PlannedFault(1, FaultKind.PARTITION, 0, 1, ("n1", "n2"))


def inject(sides, fault):
    lifecycle = sides.track(fault, iter([0, 7]))
    assert next(lifecycle) == 0
    return lifecycle


def placement(sides):
    return {sides.coordinator() for _ in range(200)}


def test_requests_are_spread_over_both_sides_until_the_heal():
    sides = ClientSides(NODES, random.Random(0))
    lifecycle = inject(sides, PARTITION)
    assert placement(sides) == {*NODES, None}
    assert next(lifecycle) == 7
    assert placement(sides) == {None}


def test_no_client_is_placed_on_a_node_that_is_down():
    sides = ClientSides(NODES, random.Random(0))
    kill = inject(sides, PlannedFault(2, FaultKind.KILL, 0, 1, ("n1", "n2", "n3")))
    assert placement(sides) == {None}
    partition = inject(sides, PARTITION)
    assert placement(sides) == {"n4", "n5", None}
    next(kill)
    assert placement(sides) == {*NODES, None}
    next(partition)


def test_a_partition_that_could_not_be_injected_places_no_client():
    def fail():
        raise UnavailableError("no node responded")
        yield

    sides = ClientSides(NODES, random.Random(0))
    with pytest.raises(UnavailableError):
        next(sides.track(PARTITION, fail()))
    assert placement(sides) == {None}
