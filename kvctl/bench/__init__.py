"""A benchmark that sends requests as fast as they complete, or at a fixed rate.

* `runner`: `run_bench` starts the clients and aggregates their results into a `BenchReport`.
* `workload`: the requests that one client sends, and the verification of every response.
* `freshness`: decides whether a stale response is wrong or permitted.
* `meter`: counts one client's requests by outcome. `write_times` finds the longest write outage.
* `progress`: the figures of each interval of a run. `interval_table` formats them.
* `publisher`: appends those figures to a log that the dashboard follows.
* `control`: lets a parent process observe and stop a benchmark.
* `schedule`: when the requests are due, if the rate is fixed.
* `older_keys`: the share of older keys that a fault makes unreadable, which a run cannot see.
* `comparison`: measures the usual quorum settings side by side, each with a `quorum_load`.
* `read_back`: the final check for lost keys.
* `cleanup`: deletes the keys that benchmarks wrote, and no others.
* `run_lock`: marks a run as in progress, so that a cleanup spares its keys.
* `bulk_writes`: retries the writes of the preload and the cleanup under backpressure.
* `worker`: runs a client in a separate process.
* `histogram`: stores latencies in bounded memory, with an error of at most 1%.
* `echo_baseline`: measures similar traffic without a store, to show the cost of sockets and Python
  on this host. It runs when the nodes have no background work left.
"""
