"""The interface between kvctl and the systems that it runs on, and the types in that interface.

Commands, the dashboard and `kvctl.Cluster` all reach a cluster through an `Engine`. A command
declares the role or `Capability` that it needs. This package imports no engine: the built-in one is
in `kvctl.cluster`, and Cassandra's is in `kvctl.extensions.cassandra`. To add an engine, inherit
from its roles, implement their methods, list its capabilities, and add it to `registry`.

The interface:

* `base`: the operations that every `Engine` has, and the options that open one.
* `roles`: the groups of operations that only some engines have, such as `NodeControl`.
* `capabilities`: the features that need no methods, such as most options.
* `registry`: the table of engines, and `open_engine`, which selects one by cluster name or URL.
* `protocols`: the client, ring, membership and log objects that an engine returns.
* `inventory`: what `kvctl ls` and `kvctl doctor` need from an engine.

Its arguments and results:

* `caller`: the lock timeout, and the callbacks for progress messages.
* `up_options`: the options of `kvctl up`.
* `up_config`: merges those options with the existing configuration, or rejects them.
* `config_diff`: determines which changes to a configuration can be applied.
* `wait_syntax`: validates the conditions of `kvctl wait`.
* `node_selectors` and `link_selectors`: expand `n1,n2`, `@b` and `n1>n2` to nodes and links.
* `faults`: the effect of a fault, and the results of injecting and healing one.
* `fault_text`, `action_text` and `plan_text`: the wording of a fault, of an action on a node, and
  of a planned membership change.
* `operator_events`: the events of the cluster's own log, such as kills, faults and crashes.
* `event_parsing`: reads the events of logs and recordings, from any release.
* `restore_health`: heals all faults and starts all nodes, for `kvctl reset`.
* `change_request`, `loss_estimate` and `execute_change`: a membership change, what it could lose,
  and the steps that run it.
* `reports`: the results of `status`, `up`, `repair`, `ls` and `doctor`.
* `key_copies`: the result of `inspect`, which compares the nodes' copies of a key.
  `concurrent_versions` tells siblings from versions that have not met.
* `problems`: each kind of problem in a status, with its severity, wording and remedy.
* `startup`: whether nodes that were started without waiting came up.
* `repair_progress`: the keys done, the total and the time left of a rebuild, join or repair.
* `node_survey`: what the dashboard displays about an engine that it polls.

`kvctl get` imports `base`, `roles`, `capabilities`, `registry` and `caller`, so keep them light.
"""
