"""Local Cassandra clusters: `kvctl up --engine cassandra`.

Each node is a JVM with its own ports on the loopback interface. Nodes listen on one loopback
address and advertise another, where a proxy forwards their traffic and applies network faults:

    n1 ──► 127.0.0.1:PEER_PORT (proxy) ──► [::1]:PEER_PORT (n2)
    application ──► 127.0.0.1:CQL_PORT (proxy) ──► [::1]:CQL_PORT (n2) ◄── kvctl's management

* `engine`: the `Engine` that commands use.
* `install`, `requirements`: the server's jars, and the checks for Java and memory.
* `cluster_directory`: the cluster's directory and files.
* `tokens`, `node_config`, `jvm`: each node's tokens, configuration files and command line.
* `settings`, `settings_check`, `configure`: the user's settings, their validation, and changes.
* `access`: keeps other local users away from the ports.
* `login`: kvctl's own role, for clusters with password authentication.
* `cql_file`, `schema_file`: parse and apply the file of `up --schema`.
* `processes`, `watchdog`: start and find the cluster's processes, and clean up after a killed `up`.
* `node_log`, `readiness`: what a node's log says about it, and waiting for nodes to start.
* `up_down`, `nodes`, `membership`: the cluster's and the nodes' lifecycle.
* `replication`, `last_replica_guards`: each keyspace's replicas, and the guards against loss.
* `proxy`, `cql_relay`, `network`: the fault proxy, its CQL ports, and the commands' side of it.
* `cql_frames`: finds the statements on a CQL connection, for faults that count them.
* `nodetool`, `repair`, `flush_compact`, `keyspace`: operations on running nodes.
* `background_tasks`: the background process for `--for`, `--ttl` and membership changes.
* `timer_failures`: finds the `--for` and `--ttl` timers that failed.
* `status`: adds the state of the processes to a health check.
* `ls_doctor`: what `kvctl ls` and `kvctl doctor` report.
* `check_target`: the cluster as a target of `kvctl check`.
"""
