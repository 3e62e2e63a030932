"""The one assessment of a cluster, behind `status`, `hints`, `/health`, errors and the dashboard.

`build_evidence` collects the results of a poll as `Evidence`, from which `assess` draws the
conclusions. Nothing here performs I/O, and no caller draws conclusions of its own from a snapshot.

* `evidence`: the nodes' states and snapshots, the active faults, and the layout of the ring.
* `node_problems`: the problems that a node reports in its snapshot.
* `assessment`: the `assess` function and its result.
* `checks`: why `status --check` and `--check-quorum` fail, and what clients can still do.
* `quorum_costs`: what the faults cost with other values of R and W, for `--dry-run`.
* `status_report`: the evidence in a `ClusterStatus`, and the assessment as part of that report.

The parts of an assessment:

* `node_states`: whether a node is up, from its process, its response and its peers' reports.
* `lateness`: which nodes and links are late, from the nodes' measurements.
* `links`: which nodes cannot reach each other.
* `availability`: which ranges can still be read and written. `impairments` interprets the faults
  and measurements, and `request_model` predicts the requests for one range.
* `caveats`: why a prediction is only an upper bound.
* `multi_dc_quorum` and `quorum_summary`: the quorums at a consistency level, and their sizes.
"""
