"""Assertions about a run, such as `siblings(cart) > 1`, which compare a metric with a number.

Scripts check assertions with `expect`, `kvctl lab find` searches for steps that satisfy one, and
every puzzle has one as its goal.

* `parser`: assertion syntax and evaluation.
* `metrics`: the metrics that assertions can use.
* `results`: the metrics for replies to clients, and for the converged value of a key.
* `convergence`: the test for whether a key's replicas have converged.
* `checkers`: runs the `kvctl check` checkers on the client history.
* `update_checkers`: checks the history of a counter or a set.
* `client_request_log`: records client requests and replies during a run.
"""
