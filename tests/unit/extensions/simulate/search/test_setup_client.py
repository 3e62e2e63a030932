"""The options of `Simulation.client`, which mean the same as those of `connect`."""

import pytest

import kvctl

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "options",
    [{"level": "nearby"}, {"dc": "mars"}, {"timeout_s": -1}, {"allow_stale": "false"}],
    ids=["level", "dc", "timeout_s", "allow_stale"],
)
def test_an_invalid_option_is_rejected(options):
    @kvctl.simulate(runs=1)
    def simulated(sim):
        with pytest.raises(kvctl.StoreError):
            sim.client(**options).get("k")
        sim.run(lambda: sim.client().get("k"))

    simulated()
