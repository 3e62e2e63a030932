"""Module paths and top-level names that earlier releases of `kvctl` used."""

MODULES: dict[str, str] = {
    "kvctl.client.client_clock": "kvctl.client.clock",
    "kvctl.client.cluster_map": "kvctl.client.topology",
    "kvctl.client.node_sockets": "kvctl.client.sockets",
    "kvctl.client.ownership": "kvctl.client.fork_safety",
    "kvctl.client.upkeep": "kvctl.client.topology_refresh",
    "kvctl.output": "",
    "kvctl.output.documents": "",
    "kvctl.output.documents.cluster": "kvctl.schemas.cluster",
    "kvctl.output.documents.data": "kvctl.schemas.data",
    "kvctl.output.documents.document": "kvctl.schemas.base",
    "kvctl.output.documents.experiments": "kvctl.schemas.reports",
    "kvctl.output.documents.faults": "kvctl.schemas.faults",
    "kvctl.output.documents.lab": "kvctl.schemas.lab",
    "kvctl.output.documents.replication": "kvctl.schemas.replication",
    "kvctl.output.documents.settings": "kvctl.schemas.settings",
    "kvctl.output.terminal": "",
    "kvctl.output.terminal.drawn": "kvctl.terminal.rich_render",
    "kvctl.output.terminal.output": "kvctl.terminal.output",
    "kvctl.output.terminal.progress": "kvctl.terminal.progress",
    "kvctl.output.terminal.screen": "kvctl.terminal.tty",
    "kvctl.output.terminal.streams": "kvctl.terminal.streams",
    "kvctl.output.text": "",
    "kvctl.output.text.cells": "kvctl.text.width",
    "kvctl.output.text.command_lines": "kvctl.text.command_hints",
    "kvctl.output.text.counts": "kvctl.text.plural",
    "kvctl.output.text.durations": "kvctl.text.durations",
    "kvctl.output.text.escaping": "kvctl.text.escaping",
    "kvctl.output.text.json_texts": "kvctl.text.json_stream",
    "kvctl.output.text.manual_pages": "kvctl.manual.pages",
    "kvctl.output.text.name_lists": "kvctl.text.node_names",
    "kvctl.output.text.node_names": "kvctl.text.node_names",
    "kvctl.output.text.prose": "kvctl.text.wrap",
    "kvctl.output.text.rotated_lines": "kvctl.cluster.monitoring.log_tail",
    "kvctl.output.text.shell_words": "kvctl.text.shell_split",
}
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
