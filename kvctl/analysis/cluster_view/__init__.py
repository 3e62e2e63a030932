"""The immutable `ClusterView` and the observations that update it.

* `snapshot`: the view.
* `observation`: the values that a feed delivers.
* `reducer`: computes the next view from a view and an observation.
* `load_samples`: the requests that a node answered between two polls.
* `client_runs`: the requests that kvctl's own clients have reported.
* `connectivity`: which nodes are up, and which can reach each other.
* `unreachable_links`: the links on which the nodes' probes fail.
* `multi_dc_quorum`: quorum settings for a cluster with several data centers.
* `event_retention`: which events the view keeps.
* `event_sequence`: the order of a node's events.
"""
