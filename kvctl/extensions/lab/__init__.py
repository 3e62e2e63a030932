"""The lab (`kvctl lab`): a simulated cluster that the user advances one step at a time.

The lab runs real `Node` objects in one process, on the simulated clock, network and disks of
`kvctl.extensions.simulated_cluster`. Nothing waits for real time, and the same seed always produces
the same run.

* `steps`: the step language, which gives the user control of the network and the clock.
* `tui`: displays a run on the dashboard.
* `browser`: runs that UI in a web page.
* `assertions`: conditions on a run, such as `siblings(cart) > 1`.
* `search`: finds a sequence of steps that satisfies an assertion.
* `puzzles`: exercises whose goal is an assertion.
* `grading`: runs untrusted solutions to a puzzle, within limits.
* `examples`: bundled lab scripts.
* `engine`: runs the real kvctl commands as lab steps.
* `cli`: the `kvctl lab` commands.
* `demos`: runs a scenario in the lab.

The lab and the simulator are the only parts of kvctl that may use the node's internals.
"""
