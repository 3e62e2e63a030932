"""Random search (`kvctl lab find`) for a sequence of steps that satisfies an assertion.

* `search`: tries many short runs until the assertion holds in one, then shrinks that run.
* `random_steps`: generates the steps of those runs.
* `shrink`: removes unnecessary steps and options.
"""
