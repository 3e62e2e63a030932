"""The commands, sorted by purpose. `kvctl.cli.registry` lists them by name.

* `data/`: put, get, del, scan, load, dump, conflicts, resolve.
* `manage/`: clusters, nodes, members, settings, completion.
* `observe/`: status, ring, gossip, hints, repair, logs, metrics, dashboard.
* `experiment/`: faults, benchmarks, checks.

`help` and `schema` live in `kvctl/manual`, `demo` and `run` in `kvctl/demos`, which know
all commands.
"""
