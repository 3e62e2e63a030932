"""Analysis of a cluster's state and events, shared by the CLI, the lab and the dashboard.

* `cluster_view`: the immutable view, the observations, and the reducer that applies them.
* `timeline`: the faults that were injected, and what they cost the clients.
* `keys`: the records, history and conflicts of individual keys.
* `merkle`: where the Merkle trees of replicas differ.
* `diagrams`: space-time and sequence diagrams, and the table of a range's replicas.
* `ring_comparison`: the balance and data movement of other partitioning schemes.
* `happened_before`: the causal order of events.
* `event_format`: groups of related events, and sentences that describe them.

Nothing here reads a clock or draws on a terminal. Logic that only the dashboard needs is in
`kvctl.dashboard.model`.
"""
