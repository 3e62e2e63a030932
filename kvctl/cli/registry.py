"""The table of all commands, with their modules and `kvctl --help` summaries.

A command's module is imported only when the command runs, so that `kvctl get` does not pay for the
imports of other commands. The summaries are therefore duplicated here, and a test checks that they
match the command docstrings.
"""

from __future__ import annotations

from typing import NamedTuple


class CommandEntry(NamedTuple):
    """The registry entry of a top-level command or command group."""

    module: str
    summary: str
    is_group: bool
    """Whether the module's commands are subcommands of this entry."""
    default_command: str
    """The subcommand to run if none is named, or "" if a subcommand is required."""
    is_read_only: bool


_TABLE = """
Clusters
    up          cluster      Start a cluster, creating it if it does not exist.
    down        cluster      Stop a cluster; add --purge to delete its data.
    ls*         cluster      List the clusters on this machine.
    doctor      cluster      Diagnose problems with clusters; add --fix to repair them.
    gateway     gateway/     Serve the cluster to Redis or HTTP clients.
    exec        exec         Run a command with the cluster's environment variables set.
    config      config/      Validate, show, change and explain settings.
Nodes
    status*     status       Show the state and health of each node.
    start       lifecycle    Start nodes and wait until they are ready.
    stop        lifecycle    Stop nodes gracefully.
    restart     lifecycle    Stop nodes gracefully and start them again.
    kill        lifecycle    Kill nodes immediately (SIGKILL).
    pause       lifecycle    Suspend nodes so that they stop responding (SIGSTOP).
    resume      lifecycle    Resume paused nodes (SIGCONT).
    wipe        lifecycle    Erase all data on the selected nodes and restart them.
    flush       storage      Write each node's memtable to a new SSTable.
    compact     storage      Merge each node's SSTables into one.
    salvage     storage      Keep a node's readable records, and set the rest aside.
    autoscale   autoscale/   Scale the cluster automatically with load.
    node        node/        Add, remove, replace and resize nodes.
    nodetool    nodetool     Run nodetool on a node of a local Cassandra cluster.
Data
    put         put          Store a value under a key.
    get*        get          Print the value of a key.
    del         put          Delete a key, or all keys with a prefix.
    incr        incr         Add to a counter, and print the new total.
    set         sets/        Add elements to a set, or remove them.
    scan*       scan         List keys and values, optionally by prefix.
    conflicts*  conflicts    List keys that have conflicting versions (siblings).
    resolve     conflicts    Replace a key's siblings with a single value.
    load        load_dump    Import records from JSON, JSON Lines, CSV or TSV.
    dump*       load_dump    Export all records as JSON Lines or CSV.
    backup      backup       Back up all records, including siblings, to a directory.
    restore     backup       Restore a backup into a cluster.
    recover     recover      Restore the records in lost+found that the cluster lacks.
Faults
    partition   faults       Partition the network between groups of nodes.
    isolate     faults       Disconnect a node from its peers, in one or both directions.
    link        faults       Delay, drop or duplicate messages on individual network links.
    clock       faults       Set the wall clock of nodes ahead or back.
    disk        faults       Simulate a full or slow disk on nodes.
    faults*     faults       List active faults and how many messages each affected.
    heal        faults       Remove one or all injected faults.
    reset       reset        Heal all faults and start all nodes; --purge erases the data.
Replication
    hints       hints        Show the hints stored for unreachable nodes.
    handoff     hints        Deliver pending hints now and wait until none remain.
    merkle*     repair       Compare two nodes' Merkle trees without repairing them.
    repair      repair       Run anti-entropy repair to synchronize replicas.
Inspection and testing
    dashboard*  dashboard.cli Monitor the cluster and inject faults in a terminal UI.
    ring*       ring         Show each node's share of the token ring.
    where*      ring         Show the replicas and fallback nodes for a key.
    inspect*    inspect      Show each node's copy of a key, or one node's records.
    why*        why          Explain the write history of a key.
    gossip*     gossip       Show which peers each node considers up, suspect or down.
    wait*       gossip       Wait until the cluster meets a condition.
    logs*       logs         Print node logs in chronological order.
    events*     logs         Print structured node events in chronological order.
    watch*      watch        Stream changes to keys as they happen.
    metrics*    metrics      Print node metrics in OpenMetrics format.
    check       check        Test a store's consistency guarantees under injected faults.
    bench       bench        Measure throughput and latency, verifying every read.
Demos
    demo        demos.cli    Run a guided failure demo, or list the demos.
    lab         lab.cli/open Step through a simulated cluster one message at a time.
    run         demos.cli    Run a scenario file.
Help
    help*       help         Read a manual page, or list all pages.
    schema*     schema       Print the JSON Schema of a command's -o json output.
    version*    help         Print the kvctl, data format and protocol versions.
Shell
    completion* completion/  Set up shell completion for bash, zsh or fish.
"""
"""The name, module (in `kvctl.cli.commands`) and summary of each command.

A `*` marks a command that is read-only with any options. A `/` marks a group, and may be followed
by the group's default subcommand. A dotted module is relative to `kvctl`: the dashboard, the lab
and the demos are built on this package, so each defines the command that launches it.
"""


def _parse_table(table: str) -> dict[str, dict[str, CommandEntry]]:
    sections: dict[str, dict[str, CommandEntry]] = {}
    for line in table.strip().splitlines():
        if not line.startswith(" "):
            section = sections[line] = {}
            continue
        name, location, summary = line.split(maxsplit=2)
        module, group, default_command = location.partition("/")
        entry = CommandEntry(
            f"kvctl.{module}" if "." in module else f"kvctl.cli.commands.{module}",
            summary,
            bool(group),
            default_command,
            name.endswith("*"),
        )
        section[name.rstrip("*")] = entry
    return sections


SECTIONS = _parse_table(_TABLE)
"""The command entries, grouped by their heading in `kvctl --help`."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
ALIASES: dict[str, tuple[str, ...]] = {
    "delete": ("del",),
    "health": ("status", "--check"),
    "list": ("ls",),
    "ps": ("status",),
    "rm": ("del",),
}
"""Command names from other tools, mapped to the equivalent kvctl arguments."""
IMPLIED_SUBCOMMANDS = {("completion", shell): "show" for shell in ("bash", "zsh", "fish")}
"""The subcommand that is meant when an argument directly follows the name of its group."""
