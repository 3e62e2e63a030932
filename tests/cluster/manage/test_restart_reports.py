"""Tests for how `status` and `up` report state that outlives the node processes."""

import pytest

from kvctl.api import Cluster
from kvctl.engine.change_request import bootstrap_request
from kvctl.engine.up_options import UpOptions
from tests.cluster.fast_timing import fast_config


@pytest.mark.ci
def test_the_epoch_and_active_faults_are_reported_across_a_restart() -> None:
    with Cluster(config=fast_config(UpOptions(nodes=1))) as cluster:
        cluster.members.execute(bootstrap_request(cluster.config), timeout_s=30)
        epoch = cluster.status().epoch
        assert epoch > 1
        assert cluster.up().faults == ()
        fault = cluster.network.isolate(["n2"])
        assert cluster.up().faults == (fault,)

        cluster.kill("n1", "n2")
        assert cluster.status().epoch == epoch
        cluster.stop()
        assert cluster.status().epoch == epoch
        assert cluster.up().faults == (fault,)
