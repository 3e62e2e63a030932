"""`ClusterView`, and how it changes.

* `state`: the view: plain immutable values.
* `observation`: the data of a feed.
* `reduce`: computes the next view from a view and an observation.
* `center_quorum`: the quorum of a cluster with several data centers.
* `event_sequence`: the order of a node's events. `condition`: which nodes are up.
"""
