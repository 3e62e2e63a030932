"""Deterministic simulation: whole clusters of the real node classes, under everything at once.

    python -m tests.simulation --seeds 1000            many runs
    python -m tests.simulation --seed 42               one of them, and what was done in it
    python -m tests.simulation --seed 42 --lab FILE    a failed one, made short for `kvctl lab`

Read `seeds.py` and `simulation.py` for the course of a run, `options.py` for what a seed decides.

`world/` holds the clients, the faults (`nemesis.py`), and what judges them: `oracle.py` for what is
demanded of answers and copies, `disk_oracle.py` and `map_watch.py` for what may happen to disks and
maps, `violation.py` for the demands by number. `noted_hosts.py` tells what was done, step by step.
`evictions.py` recognizes the one documented exception, so any failing seed is a bug.
`in_lab/` brings a failure to the lab.
"""
