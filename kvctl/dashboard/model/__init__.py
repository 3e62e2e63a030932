"""The dashboard's logic that needs neither a screen nor a clock.

* `convergence`: whether the replicas have the same data now.
* `explanations`: the sentences in the help that explain the current state.
* `fault_summary`: the sides of a partition, and the nodes behind faulty links.
* `hint_queues`: the depth of each hint queue, and why it is or is not draining.
* `load_alarm`: what is wrong with the requests right now.
* `incident_marks`: the faults and recoveries on a chart's time axis.
* `key_facts`: a key's place on the ring, and what the view has observed of the key.
* `log_repeats`: runs of log entries that differ only in their numbers.
* `narration_screens`: the screens of a narrated step that is too long for one.
* `outage_level`: how badly the cluster is impaired.
* `outages`: why a node does not respond, and how to bring it back.
* `overview_layout`: the size of each pane of the overview page.
* `partition_detection`: why a write times out right after a partition.
* `partition_plan`: a network partition that the user is editing.
* `range_map`: the role of each token range for one node, and the size of the grid that shows them.
* `rebalance_progress`: how much data remains to be streamed during a topology change.
* `polled_roots`: the pairs of nodes whose Merkle trees are equal or empty.
* `repairs`: the running and latest rebuilds, joins and repairs.
* `ring_walk`: the primary replicas and fallback nodes of a key.
* `short_keys`: the abbreviation of a key that does not fit.
* `sibling_clocks`: the conflicts to show, and how their values differ.
* `surveyed_view`: the view of a series of surveys, and the rates derived from them.
* `throughput_history`: recent request rates, latency and failures.
* `value_excerpts`: the parts of long values that tell them apart.
"""
