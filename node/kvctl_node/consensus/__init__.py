"""Consensus on the cluster topology, with one Paxos instance per epoch.

The package is a pure state machine that takes messages and the time, and produces messages. Votes
and topologies are written through the storage port and committed with the turn, before any message
is sent.

* `paxos`: the proposer and acceptor roles.
* `topology_log`: the newest and the active topology, and how a stale disk catches up.
* `progress_reports`: the status that each member reports about itself.
* `next_topology`: the rules that choose the next topology during a change.
* `topology_agreement`: one node's part in consensus: proposing, voting, learning and disseminating.

A membership change goes through these steps:

1. An operator sends a request to a node (`core.admin.topology`), which proposes the first topology.
2. The voters decide on the topology, and every node activates it.
3. The members do the work that the topology requires. The first reachable voter by name then acts
   as the driver and proposes the next topology.
4. Steps 2 and 3 repeat until the topology is stable.
"""
