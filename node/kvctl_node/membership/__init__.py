"""Who is in the cluster, and who can be reached from here.

    identity           who this node is, across restarts, wipes and restored backups
    agreement          who belongs to the cluster: the members decide on each new map
    membership         the rounds, and the handlers of the five messages; everything meets here
      peer_liveness    first-hand: which links have answered a probe
      gossip           everybody's records, spread by comparing digests in pairs
        member         one record: generation, heartbeat, versioned state, whom it misses
        digest         how much one knows of whom, 20 bytes a member
      gossip_targets   whom to gossip with, whom to probe
      failure_detector up, suspect or down: from heartbeats, and from what others observe
        phi_accrual    how surprising a silence is; shown, not decided by
      cluster_clock    what the members agree the time is

In a round, once per `gossip_interval_ms`, a node raises its heartbeat, probes some peers and
compares digests with one. A probe is answered with a new heartbeat. In clusters of up to ten
members everybody is probed each round, and gossip is the path around a cut link. In larger ones
four are, and most news comes by gossip: an idle node takes no more turns among fifty members than
among ten.

A killed process closes its connections and is not routed to from that moment; it is down in every
row `suspect_after_ms` later (4 s, plus at most a quarter of a round). `kvctl help performance`
has the cost of gossip in larger clusters.

Its bytes include the largest trace clock on every frame (`kvctl_node.protocol.event_clock`), 60
among ten members and at most 130 among many: an eighth of the figure at 256, nearly half at ten.

A cluster has at most 256 members, so a digest can list all of them.
"""
