"""Module paths and top-level names that earlier releases of `kvctl_node` used."""

MODULES: dict[str, str] = {}
"""Old module path → current path, or "" for a package that contained only other modules."""

NAMES: dict[str, dict[str, str]] = {}
"""Current module path → old name → current name, as `module:name` if it is in another module."""
