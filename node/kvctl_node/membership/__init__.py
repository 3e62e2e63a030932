"""Cluster membership: gossip, probes and failure detection.

    identity               this node's identity across restarts, wipes and restored backups
    disk_assessment        whether a starting node can trust its disk
      rebuild_reason       the reasons why a disk must be rebuilt
    service                gossip rounds and the five message handlers; ties the modules together
      peer_health_check    direct probes: which peers respond, and how promptly
        pace               prompt, late or too late, from the round trips of the probes
      pace_log             the events that report late peers and their causes
      disk_probe           test commits, which show that a slow disk has recovered
      gossip               all members' records, spread by pairwise digest exchange
        member             one record: generation, heartbeat, versioned state and suspicions
        digest             a summary of the known records, at 20 bytes per member
      gossip_targets       selection of the peers to gossip with and to probe
      failure_detector     up, suspect or down, from heartbeats and other nodes' observations
        phi_accrual        the phi suspicion level, for display only
      local_health         longer timeouts while this node is running late
      cluster_clock        the wall-clock time that the members agree on

`kvctl_node.consensus` decides which nodes are members.

Once per `gossip_interval_ms`, a node increments its heartbeat, probes some peers, and exchanges
digests with `gossip_fanout` random peers. The response to a probe carries a new heartbeat. With up
to ten members, every peer is probed in each round, and gossip provides a path around a broken link.
Larger clusters probe four peers per round and rely on gossip for most updates, so an idle node runs
no more turns with fifty members than with ten.

A killed process closes its connections, and routing skips it immediately. Every node marks it down
`suspect_after_ms` later (4 s, plus at most a quarter of a round).

`tests.simulation.gossip_scaling` measures gossip in larger clusters. Its byte counts include the
largest trace clock on every frame (`kvctl_node.protocol.event_clock`), which is 60 bytes with ten
members and at most 130 with more. That is nearly half of the total at ten members and an eighth at
256.

A cluster has at most 256 members, so one digest can list all of them.
"""
