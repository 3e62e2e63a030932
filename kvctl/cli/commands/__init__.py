"""The command implementations. `kvctl.cli.registry` maps each command name to its module.

A command or command group is in the module of the same name, except that `del` is in `delete`, and
`set` is in `sets`. A module such as `load_verify` or `delete_prefix` is a part of the command that
its name starts with. Three families of similar commands share a module each:

* Nodes (`lifecycle`): `start`, `stop`, `restart`, `kill`, `pause`, `resume` and `wipe`.
* Faults (`faults`): `partition`, `isolate`, `link`, `clock` and `disk`. The command `faults` is in
  `heal`.
* Storage (`storage`): `flush`, `compact` and `salvage`.

`dashboard`, `demo`, `run`, `lab` and `check` are in the `cli` module of the package that implements
them.
"""
