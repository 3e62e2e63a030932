"""The commands, sorted by purpose. `kvctl.cli.command_table` lists them by name.

* `data/`: put, get, del, scan, load, dump, conflicts, resolve.
* `manage/`: clusters, nodes, members, settings, completion.
* `observe/`: status, ring, gossip, hints, repair, logs, metrics, dashboard.
* `experiment/`: faults, benchmarks, checks.

`help` and `schema` live in `kvctl/cli/manual`, `demo` and `run` in `kvctl/cli/demos`, which know
all commands.
"""
