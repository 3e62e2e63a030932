"""Tests that the lab and Cassandra reject the fault options that they do not implement."""

from collections import namedtuple
from unittest.mock import MagicMock

import pytest

from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings

LINK = LinkSelector.parse("link", ["n1>n2"])
WithNewOption = namedtuple(
    "WithNewOption", [*FaultOptions._fields, "skip"], defaults=[*FaultOptions(), 0]
)


@pytest.fixture
def lab():
    return LabEngine(Run(parse_settings([])))


@pytest.mark.parametrize("option", ["skip", "first", "duplicate", "delay_ms", "for_s", "hidden"])
def test_the_lab_rejects_an_option_instead_of_cutting_the_link(lab, option):
    with pytest.raises(UnsupportedError, match=option):
        lab.inject_fault(LINK, WithNewOption(drop=True, **{option: 1}))
    assert lab.faults() == ()

    lab.inject_fault(LINK, WithNewOption(drop=True))
    assert len(lab.faults()) == 1


@pytest.mark.parametrize("option", ["skip", "first", "duplicate", "loss", "skew_ms", "hidden"])
def test_cassandra_rejects_an_option_that_its_proxy_lacks(lab, option):
    network = ProxiedNetwork(MagicMock(config=lab.config))
    with pytest.raises(UnsupportedError, match=option):
        network.inject(LINK, WithNewOption(drop=True, **{option: 1}))
