"""The node as a pure state machine, and the wiring of its components.

* `node`: dispatches incoming messages and requests to the components.
* `wiring`: constructs the components and injects their dependencies.
* `timers`: runs the work that is due at the end of a turn.
* `admission_control`: limits what a node handles while it starts, leaves or is on another ring
  epoch.
* `early_writes`: selects the messages that leave before the turn's commit is synced.
* `drain`: turns clients and peers away while the node stops.
* `admin`: handles status requests and admin commands.
"""
