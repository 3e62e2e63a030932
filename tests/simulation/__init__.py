"""Deterministic simulation of entire clusters, built from the real node classes, under faults.

    python -m tests.simulation --seeds 1000            run many seeds
    python -m tests.simulation --seed 42               run one seed and print its steps
    python -m tests.simulation --seed 42 --lab FILE    shrink a failure for `kvctl lab`

`seeds.py` and `simulation.py` drive a run, and `options.py` derives its parameters from the seed.

`world/` contains the clients, the fault injector (`nemesis.py`) and the checkers. `oracle.py`
checks responses and records, `disk_oracle.py` checks disk writes, and `topology_oracle.py` checks
topology changes. `violation.py` lists the invariants by number, and `recording_hosts.py` records
each step. `evictions.py` recognizes the one documented exception, so any failing seed is a bug.

`lab_export/` converts a failure to a lab script, and `consensus/` simulates topology consensus on
its own.
"""
