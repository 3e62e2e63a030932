"""The immutable `ClusterView` and the observations that update it.

* `snapshot`: the view.
* `observation`: the values that a feed delivers.
* `recorded_warnings`: reads the sentences that old recordings have instead of problems.
* `reducer`: computes the next view from a view and an observation.
* `load_samples`: the requests that a node answered between two polls.
* `client_runs`: the requests that kvctl's own clients have reported.
* `connectivity`: what each node's peers report about it, and when an outage began.
* `verdict`: one sentence about what is wrong with the cluster.
* `event_retention`: which events the view keeps.
* `event_sequence`: the order of a node's events.
"""
