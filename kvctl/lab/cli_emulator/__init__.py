"""An emulator that executes kvctl command lines as lab steps, without starting processes.

It accepts the same arguments and returns the same JSON as the real CLI, so that demos can run in
the lab.

* `commands`: the emulator and most of its commands.
* `faults`: network fault commands.
* `members`: membership, ring and status commands.
* `result`: the output and exit code of a command.
"""
