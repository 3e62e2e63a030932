"""Coordination of client requests, from arrival to response.

Suggested reading order:

1. `routing`: the entry point, which decides which node coordinates a request.
2. `validation`, `redirects`: request validation and backpressure, and how a slow node steps aside.
3. `replica_plan`, `quorum`: which nodes to contact, and when enough have responded.
   `dc_replica_plan` extends the plan to multiple data centers. `errors` describes a missed quorum.
   `primary_preference` keeps fallback nodes out of a quorum that primary replicas can form.
4. `base`: the base class and shared dependencies of all coordinators.
5. `put`, `get`, `scan`: one coordinator per request type. Puts also use `put_states`,
   `read_before_write`, `plain_delete`, `fanout`, `put_responses`, `parked_put` and `log_trimming`.
   Gets use `read_repair`. `update` is the put of a counter or a set, and `restore` decodes the put
   of a backup's record. `scan_merge` merges a scan's records, `scan_digests` lets it read one
   replica of each range, and `scan_relay` lets it read both sides of a network partition.
   `unfinished_put` lets the client retry a put that has missed its quorum.
6. `read_resolver`: merging the responses of replicas that disagree.
7. `in_flight`: the request table, which delivers replies and deadlines to coordinators.
8. `batch`, `put_batch`, `get_batch`: requests from one frame that share messages and a quorum.
9. `forwarding`, `forward_filter`: passing a request to a replica, which detects duplicates.
10. `linearizable`: the Paxos rounds that replace steps 5 to 8 for linearizable keys.

`request_meter` counts every response to a client. `tracer`, `storage_tracer`, `fact_recorder` and
`recent_operations` record request activity on demand.
"""
