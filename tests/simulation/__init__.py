"""Deterministic simulation of entire clusters, built from the real node classes, under faults.

    python -m tests.simulation --seeds 1000            run many seeds
    python -m tests.simulation --seed 42               run one seed and print its steps
    python -m tests.simulation --seed 42 --lab FILE    shrink a failure for `kvctl lab`
    python -m tests.simulation.reach                   list the branches that seeds never execute
    python -m tests.simulation.repin                   find a seed for each mutant

`seeds.py` and `simulation.py` drive a run, and `options.py` and `tiny_limits.py` derive its
parameters from the seed. `cases.py` lists the mutants that runs must catch.

In `world/`, `clients.py` and `transfers.py` use the real client, and `nemesis.py` injects faults.
`focused_faults.py` times some of them to the messages of one protocol.
`violation.py` lists the invariants by number, and these modules check them:

    oracle, disk_oracle     every response and disk write for a plain key
    client_oracle           what the client library reported
    register_oracle         linearizable keys; `paxos_oracle` checks their proposals
    update_oracle           the values of counters and sets; `typed_dots` checks their dots
    scan_oracle             scans and backups
    topology_oracle         topology changes
    epilogue, progress      the healed cluster
    drills                  restores, full disks, clock jumps and power failures

The checkers allow for the documented exceptions, so any failing seed is a bug.

`operator/` runs the code behind `kvctl node`, and checks that its recovery commands work.
`lab_export/` converts a failure to a lab script, and `consensus/` simulates topology consensus on
its own. `timeline/` checks the account that the timeline and the load page give of
overlapping faults.
"""
