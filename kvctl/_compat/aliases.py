"""Module paths and top-level names that earlier releases of `kvctl` used."""

MODULES: dict[str, str] = {}
"""Old module path → current path, or "" for a package that contained only other modules."""

NAMES: dict[str, dict[str, str]] = {
    "kvctl.cluster.replicas.records.read_ahead": {
        "Line": "kvctl.cluster.replicas.records.csv_layout:Line"
    },
    "kvctl.experiments.check.targets.cassandra.servers": {
        "TABLE": "kvctl.experiments.check.targets.cassandra.schema:TABLE",
        "missing_definition": "kvctl.experiments.check.targets.cassandra.schema:missing_definition",
    },
    "kvctl.experiments.check.targets.cassandra.store": {
        "PAGE_BYTES": "kvctl.experiments.check.targets.cassandra.paging:PAGE_BYTES",
        "PAGE_TIMEOUT_S": "kvctl.experiments.check.targets.cassandra.paging:PAGE_TIMEOUT_S",
    },
}
"""Current module path → old name → current name, as `module:name` if it is in another module."""
