"""The command implementations. `kvctl.cli.registry` maps each command name to its module.

Each module defines one command, a command group, or a few commands with the same dependencies. The
exceptions are `load_options`, `load_external_store` and `load_verify`, which are helpers for
`load_dump`.
"""
