"""Sources of observations about a cluster.

    nodes ──▶ feed ──▶ observation ──▶ reduce(view, observation) ──▶ ClusterView ──▶ pages
                            │
                            └──▶ recorder ──▶ file ──▶ replay feed ──▶ the same observations

* `base`: the `Feed` and `Sink` protocols.
* `live`: polls the built-in engine's nodes, at the rate that `polling_rate` chooses.
* `cluster_reporter`: merges the configuration with the ring that the live feed's nodes describe.
* `poll_connection`: keeps the live feed connected to one node.
* `deadline`: times a poll without counting the dashboard's own lag.
* `event_reader`: reads the live feed's events, and detects a reset of the cluster.
* `divergence_checks`: finds the ranges in which replicas differ, when their Merkle roots do.
* `divergent_key_checks`: finds the keys whose concurrent versions have not met.
* `survey`: polls any other engine through `Surveys.survey`.
* `recorder` and `replay`: write a feed to a file and play it back.
* `recording`: observations in memory, and the view at any moment.
* `history`: the bounded recording of a live feed, for rewinding.
* `process_lookup`: queries the operating system for a node's process.
"""
