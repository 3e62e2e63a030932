"""Changes that the dashboard can make to a cluster.

* `action`: the `Action` value, and prediction of its effect on availability.
* `commands`: the commands behind key bindings, menu items and typed input.
* `members`: actions that add, decommission and wipe nodes.
* `resolve`: actions that resolve siblings, using the client requests in `key_requests`.
* `controller`: the application layer that confirms, runs and undoes actions.
* `menu`: context menus for nodes, requests and keys.
"""
