"""Shortcuts for tests of `kvctl.simulate`."""

import kvctl


def write(client):
    client.put("k", "v")


def simulate(*functions, runs=1, **options):
    """Run the functions, and return the outcomes of every execution."""
    if runs == 1:
        options.setdefault("faults", [])  # The first run has none.
    outcomes = []
    kvctl.simulate(runs=runs, **options)(lambda sim: outcomes.extend(sim.run(*functions)))()
    return outcomes
