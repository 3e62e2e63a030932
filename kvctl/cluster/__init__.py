"""The built-in engine: creating, starting, monitoring, breaking and removing local clusters.

A cluster is a directory and a set of processes. The directory holds all durable state. The
processes can be killed at any time, and are rediscovered from their command lines. Everything else
that kvctl records can be rebuilt.

    home/                        $KVCTL_HOME, or the platform's user state directory; created with
                                 mode 0700, but left unchanged if it already exists
      registry.sqlite            run state: desired state, pid and nonce (`state.process_registry`)
      clusters/<name>/
        format                   the data format, which locks out earlier releases
        cluster.json             the `ClusterConfig`, including the cluster ID and ports
        keys/                    CURVE keys of the nodes and the client
        lock                     held while a command modifies the cluster (`kvctl.paths.lock`)
        nodes/<n>/               a node's data, logs and exit record
        operator.jsonl           the cluster's own log of actions, faults, changes and crashes
        history/                 that log's open entries, and the events of removed nodes
        lost+found/              what recovery has set aside (`kvctl_node.storage.lost_found`)

`engine` is the entry point, with one method per cluster operation. It takes the lock, loads the
saved state (`state.locked_state`), and delegates to the other modules. `home` covers all clusters
in a home directory, and `doctor` finds what crashes left behind.

`kvctl up` (`lifecycle.up_down`) runs these steps:

1. `processes.orphans` stops the nodes of a deleted cluster that used the same directory.
2. `kvctl.engine.up_config` merges the options with the existing configuration, or rejects them.
   `kvctl.engine.config_diff` determines which changes in a configuration file can be applied.
3. `state.create` chooses ports, generates keys and writes the directory, with `cluster.json` last.
4. `processes.spawn` starts the processes, and `state.process_registry` records their pids. If a
   port was taken in the meantime, `state.create` chooses new ones.
5. `processes.readiness` waits until every node is serving and can reach every other node.

The remaining modules:

* `config`: applies and explains settings.
* `membership`: bootstraps and decommissions nodes.
* `faults`: injects network, clock and disk faults.
* `history`: records faults, membership changes and crashes in the cluster's own log.
* `monitoring`: health checks and wait conditions.
* `problem_check`: finds the problems of `status` from the dashboard's own poll.
* `repair` and `repair_sessions`: hinted handoff and anti-entropy repair.
* `hint_states`: why a hint queue is or is not draining.
* `slow_motion`: the lease that makes recoveries slow enough to watch.
* `flush_compact`: on-demand flushes and compactions.
* `lost_found`: reports what recovery has set aside, and restores its records.
* `permissions`: checks file permissions and keys for `doctor`.
* `env_vars`: builds the variables that point a program at a cluster.
* `argument_types`: checks the arguments of `Cluster` and `Home` against their annotations.

Importing this package loads none of these modules, because `kvctl get` needs only `engine`.
"""
