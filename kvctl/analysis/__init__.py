"""Analysis of a cluster's state and events, shared by the CLI, the lab and the dashboard.

* `cluster_view`: the immutable view, the observations, and the reducer that applies them.
* `availability`: which ranges can still be read and written. `impairments` interprets the faults,
  and `request_model` predicts the requests for one range.
* `range_strip`: a stretch of the table of replicas, which shows a range's preference list.
* `quorum_health`: what clients can do, for `kvctl status` and its health check.
* `quorum_summary`: the quorum sizes at a consistency level.
* `verdict`: one sentence about what is wrong with a cluster.
* `key_history`: the writes that led to the current state of a key. `write_clock` says which
  writes one of them had seen, and `log_gaps` says why some can be missing. `key_log` selects a
  key's events from those of all nodes.
* `typed_values`: how the parts of a counter or a set combine.
* `stored_records`: a record as one node stores it. `copy_table` compares a key's records,
  and `key_verdict` sums up that comparison.
* `hinted_keys`: the keys in one hint queue.
* `merkle_diff`: where the Merkle trees of two nodes differ. `merkle_lookup` fetches the levels.
* `divergence`: the ranges in which replicas differ, apart from writes in flight.
* `divergent_keys`: the keys whose concurrent versions have not met. `record_sweep` reads the
  records, and `key_conflict` converts the versions for display.
* `happened_before`: the causal order of events.
* `event_format`: groups of related events, and sentences that describe them.
* `interventions`: the faults and recoveries that were injected.
* `failure_periods`: groups reports of failures into periods. `incidents` says what each period
  cost the clients, as far as that is known.
* `diagrams`: space-time and sequence diagrams.

Nothing here reads a clock or draws on a terminal. Logic that only the dashboard needs is in
`kvctl.dashboard.model`.
"""
