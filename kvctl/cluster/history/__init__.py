"""The writers of the cluster's own log, which outlives any of its nodes.

The log holds the causes of incidents (`kvctl.engine.operator_events`): every action on a node,
every fault from its injection to its end, every membership change, and every crash.

* `ledger`: what the log has begun and not ended, and the events that each step adds.
* `recorder`: stores the ledger, and appends its events to the log.
* `crashes`: notices the nodes that have exited without a command.
"""
