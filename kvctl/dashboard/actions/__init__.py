"""Changes that the dashboard can make to a cluster, through its `Engine`.

* `action`: the `Action` value, and prediction of its effect on availability.
* `commands`: the commands behind key bindings, menu items and typed input.
* `syntax`: parses those commands with the CLI's definitions.
* `faults`: actions that inject and heal network faults.
* `members`: actions that add, reweight, decommission and wipe nodes.
* `resolve`: actions that resolve siblings, using the client requests in `key_requests`.
* `example_conflict`: the action that creates siblings on a new key.
* `sample_keys`: the action that adds keys for the Merkle page.
* `repair`: actions that compare and repair replicas.
* `reset`: the action that ends every fault and outage.
* `doctor`: the action that lists the cluster's problems.
* `key_commands`: actions that read, write and delete a key.
* `controller`: confirms and runs actions. `tasks` runs their long parts concurrently.
* `undo`: the stack of changes to undo.
* `shortcuts`: the keys that build a command from the selection.
* `context_menu`: context menus for nodes, requests and keys.
"""
