"""Measuring a cluster with a closed loop: a client sends its next request after the last answer.

* `bench`: `run_bench` and its `BenchReport`. Starts the clients, times them, adds up.
* `workload`: what one client does, and how it verifies every answer.
* `worker`: a client in a process of its own.
* `histogram`: latencies in bounded memory, to one percent.
* `yardstick`: the same traffic without a store, to show what sockets and Python cost here; measured
  when the nodes have no background work left.
"""
