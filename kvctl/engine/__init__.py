"""The interface between commands and the systems that they run on.

A command calls an `Engine` and declares the `Capability` that it needs. It never checks which
engine it has. To add an engine, subclass `Engine`, list its capabilities, implement their methods,
and add the class to `registry`.

* `capabilities`: what an engine can support, and the methods that each capability requires.
* `base`: the `Engine` class.
* `protocols`: the client, ring, membership and log objects that an engine returns.
* `node_survey`: what the dashboard displays about an engine that it polls.
* `registry`: `open_engine`, which selects an engine by cluster name or URL.
* `builtin`: the engine for kvctl's own node processes.
* `engine_manager`: the methods of `kvctl.Cluster` on any other engine.
* `builtin_ring`: the `Ring` of kvctl's own nodes, whether real or simulated.

`kvctl get` imports `capabilities`, `base`, `registry` and `builtin`, so keep their imports light.
"""
