"""Clusters on this machine: made, started, signalled, observed and removed.

A cluster is a directory and some processes. The directory holds everything durable. The processes
can be killed at any moment, and are found again. Whatever else kvctl remembers can be rebuilt.

    home/                        $KVCTL_HOME, or the platform's user state directory; made 0700,
                                 left as it is if it is there
      registry.sqlite            run state: who should run, pid, nonce (`disk/run_state`)
      clusters/<name>/
        format                   version of this layout
        cluster.json             the `ClusterConfig`, completed with identity and ports
        keys/                    CURVE keys of the nodes and of the client
        lock                     held by the command that changes the cluster (`disk/locking`)
        nodes/<n>/               a node's data, logs, and exit record

`cluster` is the front door: one method for each thing that can be done to a cluster. It takes the
lock, reads what is written down (`disk/held_state`), and calls the rest. `home` is about all
clusters of a home directory, and finds what crashes left behind.

The way of one `up` (`lifecycle/bring_up`):

1. `processes/strays` ends nodes of a removed cluster that had this very directory.
2. `settings/up_options` merges what was asked with what the cluster was made with, or refuses.
   `settings/config_changes` says which fields of a changed file can be applied.
3. `disk/creation` chooses ports, makes keys and writes the directory, `cluster.json` last.
4. `processes/spawn` starts the processes; `disk/run_state` remembers their pids. If a port was
   taken meanwhile, `disk/creation` chooses others.
5. `processes/readiness` waits until each node serves and sees every other.

The other folders: `members` adds and removes servers, `autoscale` does so as the load asks,
`faults` breaks the network between them, and `replicas` brings the copies of keys together.
`observe` reports facts, `gateway` lets clients of Redis in. `node_names` knows that `@b` means all
nodes of a data center. `environment` builds the variables that point a program at a cluster.

Importing this package loads none of them: `kvctl.paths` is all that a quick `kvctl get`
needs.
"""
