"""What clients can do in the cluster's current state.

* `availability`: which ranges can still be read and written. `impairments` interprets the faults,
  and `request_model` predicts the requests for one range.
* `caveats`: why a prediction is only an upper bound.
* `quorum_health`: what clients can do, for `kvctl status` and its health check.
* `quorum_summary`: the quorum sizes at a consistency level.
* `verdict`: one sentence about what is wrong with a cluster.
"""
