"""Simulation of how the real client reacts to a slow or silent node, whatever its habits.

The client must avoid the stalls, and may cost only a bounded amount more than it does with the same
seed but without detours and hedged reads.

* `scenario`: the habits and the fault that a seed selects
* `applications`: programs that use the blocking client, a batch or the asyncio client
* `run`: one run of a scenario, and what it observes
* `properties`: the comparison of the two runs, with the reason for each bound
* `lasting_faults`: a separate property, that a slow node costs no more requests than a dead one
* `answers`: another, that slow links and disks cause no wrong answer

Run `python -m tests.simulation.slow_nodes --seeds 200` to try many seeds.
"""
