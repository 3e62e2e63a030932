"""Assertions about a run, such as `siblings(cart) > 1`, which compare a metric with a number.

Scripts check assertions with `expect`, `kvctl lab find` searches for steps that satisfy one, and
every puzzle has one as its goal.

* `parser`: assertion syntax and evaluation.
* `metrics`: the metrics that assertions can use.
* `checkers`: runs the `kvctl check` checkers on the client history.
* `client_request_log`: records client requests and replies during a run.
"""
