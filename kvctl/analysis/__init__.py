"""Analysis of a cluster's state, shared by the dashboard, the lab and the CLI.

    nodes ──▶ feed ──▶ observation ──▶ reduce(view, observation) ──▶ ClusterView ──▶ pages
                            │
                            └──▶ recorder ──▶ file ──▶ replay feed ──▶ the same observations

* `cluster_view`: the immutable view, the observations, and the reducer that applies them.
* `feeds`: live and recorded sources of observations.
* `diagrams`: ring, sparkline, space-time and sequence diagrams.
* `availability`: which ranges can still be read and written.
* `network_partition_plan`: a network partition that the user is editing.
* `rebalance_progress`: how much data remains to be streamed during a topology change.
* `ring_walk`: the primary replicas and fallback nodes of a key.
* `throughput_history`: recent throughput and latency.
* `sibling_clocks`: why the versions of a key are concurrent.
* `key_history`: the writes that led to the current state of a key.
* `merkle_diff`: where the Merkle trees of two nodes differ.
* `happened_before`: the causal order of events.
* `event_format`: groups of related events, and sentences that describe them.
* `dashboard_help_text`: the explanations in the dashboard's help.

Anything that can be derived from the view alone belongs here, where it can be tested without a
terminal. Only `feeds` performs I/O.
"""
