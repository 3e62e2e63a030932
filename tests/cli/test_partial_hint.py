"""Tests that a failed scan suggests `--partial` only if that option would help."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.cli.render.partial_scans import reporting_gaps
from kvctl.engine.capabilities import Capability
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import ScanDone


@pytest.mark.parametrize(("via", "helps"), [("n1", False), ("n3", True)])
def test_partial_is_suggested_only_if_it_helps(via: str, helps: bool) -> None:
    cluster = SimulatedCluster(3)
    cluster.config = replace(cluster.config, members_changed=True)
    cluster.kill("n1")
    cluster.kill("n2")
    cluster.wipe("n1")
    cluster.start("n1")
    run = Mock(engine=Mock(capabilities={Capability.PARTIAL_SCANS}))
    with pytest.raises(UnavailableError) as caught, reporting_gaps(run, partial=False):
        cluster.scan_keys(via, (0, b""))
    assert isinstance(cluster.scan(via, partial=True), ScanDone) == helps
    assert ("--partial" in caught.value.hint) == helps
