"""The table of all commands, with their modules and `kvctl --help` summaries.

A command's module is imported only when the command runs, so that `kvctl get` does not pay for the
imports of other commands. The summaries are therefore duplicated here, and a test checks that they
match the command docstrings.

The dashboard, the lab and the demos are built on this package, so each defines the command that
launches it.
"""

from collections.abc import Mapping
from typing import Literal, NamedTuple


class CommandEntry(NamedTuple):
    """The registry entry of a top-level command or command group."""

    module: str
    summary: str
    subcommands: Mapping[str, str] = {}
    """The summary of each subcommand, if this entry is a group."""
    default_command: str = ""
    """The subcommand to run if none is named, or "" if a subcommand is required."""
    is_harmless: bool = False
    """Whether the command leaves a cluster unchanged by default, so that hints may guess at it."""
    harmless_subcommands: tuple[str, ...] = ()
    """The subcommands of which that is true."""
    step_kind: Literal["plain", "fault", "program", "forbidden"] = "plain"
    """How a scenario treats the command.

    * `fault`: never interrupted, because cleanup needs a fully injected fault and its ID.
    * `program`: runs another program, so it gets a process of its own, and the lab refuses it.
    * `forbidden`: starts or stops a cluster, runs another scenario, or needs the terminal.
    """
    runs_program_with: tuple[str, ...] = ()
    """The parameters that name a shell command to run."""
    endless_with: tuple[str, ...] = ()
    """The parameters with which the command may run until it is interrupted."""
    endless_without: tuple[str, ...] = ()
    """The parameters of which the command needs one in order to exit."""

    @property
    def is_group(self) -> bool:
        """Whether the module's commands are subcommands of this entry."""
        return bool(self.subcommands)


SECTIONS: dict[str, dict[str, CommandEntry]] = {
    "Clusters": {
        "up": CommandEntry(
            "kvctl.cli.commands.up",
            "Start a cluster, creating it if it does not exist.",
            step_kind="forbidden",
        ),
        "down": CommandEntry(
            "kvctl.cli.commands.down",
            "Stop a cluster; add --purge to delete its data.",
            step_kind="forbidden",
        ),
        "status": CommandEntry(
            "kvctl.cli.commands.status",
            "Show the state and health of each node.",
            is_harmless=True,
            endless_with=("watch",),
        ),
        "dashboard": CommandEntry(
            "kvctl.dashboard.cli",
            "Monitor the cluster and inject faults in a terminal UI.",
            is_harmless=True,
            step_kind="forbidden",
        ),
        "ls": CommandEntry(
            "kvctl.cli.commands.ls", "List the clusters on this machine.", is_harmless=True
        ),
        "config": CommandEntry(
            "kvctl.cli.commands.config",
            "Validate, show, change and explain settings.",
            subcommands={
                "check": "Validate a configuration file without starting a cluster.",
                "show": "Show the cluster's configuration, including ports.",
                "get": "Print the values of individual settings, one per line.",
                "set": "Change cluster settings.",
                "edit": "Edit cluster settings in $EDITOR and apply the changes.",
                "explain": "Explain what a combination of settings does and does not guarantee.",
            },
            harmless_subcommands=("check", "show", "get", "explain"),
        ),
        "doctor": CommandEntry(
            "kvctl.cli.commands.doctor",
            "Diagnose problems with clusters; add --fix to repair them.",
        ),
    },
    "Data": {
        "put": CommandEntry("kvctl.cli.commands.put", "Store a value under a key."),
        "get": CommandEntry(
            "kvctl.cli.commands.get", "Print the value of a key.", is_harmless=True
        ),
        "update": CommandEntry(
            "kvctl.cli.commands.update",
            "Pipe a key's value through a command, and store the output.",
            step_kind="program",
        ),
        "del": CommandEntry("kvctl.cli.commands.delete", "Delete keys by name or by prefix."),
        "scan": CommandEntry(
            "kvctl.cli.commands.scan",
            "List keys and values, optionally by prefix.",
            is_harmless=True,
        ),
        "incr": CommandEntry(
            "kvctl.cli.commands.incr", "Add to a counter, and print the new total."
        ),
        "set": CommandEntry(
            "kvctl.cli.commands.sets",
            "Add elements to a set, or remove them.",
            subcommands={
                "add": "Add elements to a set, creating it if it does not exist.",
                "rm": "Remove elements from a set.",
            },
        ),
        "batch": CommandEntry(
            "kvctl.cli.commands.batch", "Run many data commands in one process, one per line."
        ),
        "conflicts": CommandEntry(
            "kvctl.cli.commands.conflicts",
            "List keys that have conflicting versions (siblings).",
            is_harmless=True,
        ),
        "resolve": CommandEntry(
            "kvctl.cli.commands.resolve",
            "Replace a key's siblings with a single value.",
            runs_program_with=("merge",),
        ),
    },
    "Nodes": {
        "kill": CommandEntry(
            "kvctl.cli.commands.lifecycle", "Kill nodes immediately (SIGKILL).", step_kind="fault"
        ),
        "start": CommandEntry(
            "kvctl.cli.commands.lifecycle", "Start nodes and wait until they are ready."
        ),
        "stop": CommandEntry(
            "kvctl.cli.commands.lifecycle", "Stop nodes gracefully.", step_kind="fault"
        ),
        "restart": CommandEntry(
            "kvctl.cli.commands.lifecycle", "Stop nodes gracefully and start them again."
        ),
        "pause": CommandEntry(
            "kvctl.cli.commands.lifecycle",
            "Suspend nodes so that they stop responding (SIGSTOP).",
            step_kind="fault",
        ),
        "resume": CommandEntry("kvctl.cli.commands.lifecycle", "Resume paused nodes (SIGCONT)."),
        "wipe": CommandEntry(
            "kvctl.cli.commands.lifecycle", "Erase all data on the selected nodes and restart them."
        ),
        "node": CommandEntry(
            "kvctl.cli.commands.node",
            "Add, remove, replace and resize nodes.",
            subcommands={
                "changes": "Show the membership change in progress and which nodes it is "
                "waiting for.",
                "add": "Add nodes to the cluster and stream their share of the data to them.",
                "rm": "Decommission nodes: stream their data to the remaining nodes, then "
                "remove them.",
                "replace": "Replace a node with a new one that has the same capacity and zone.",
                "set": "Change a node's capacity and rebalance the ring.",
                "cancel": "Roll back the membership change in progress.",
            },
            harmless_subcommands=("changes",),
            endless_with=("watch",),
        ),
        "autoscale": CommandEntry(
            "kvctl.cli.commands.autoscale",
            "Scale the cluster automatically with load.",
            subcommands={
                "on": "Enable autoscaling, which adds or removes one node at a time based on load.",
                "off": "Disable autoscaling and keep the current nodes.",
                "status": "Show the current load, the next step and anything that blocks scaling.",
            },
            harmless_subcommands=("status",),
        ),
    },
    "Faults": {
        "partition": CommandEntry(
            "kvctl.cli.commands.faults",
            "Partition the network between groups of nodes.",
            step_kind="fault",
        ),
        "isolate": CommandEntry(
            "kvctl.cli.commands.faults",
            "Disconnect a node from its peers, in one or both directions.",
            step_kind="fault",
        ),
        "link": CommandEntry(
            "kvctl.cli.commands.faults",
            "Delay, drop or duplicate messages on individual network links.",
            step_kind="fault",
        ),
        "clock": CommandEntry(
            "kvctl.cli.commands.faults",
            "Set the wall clock of nodes ahead or back.",
            step_kind="fault",
        ),
        "disk": CommandEntry(
            "kvctl.cli.commands.faults", "Simulate a full or slow disk on nodes.", step_kind="fault"
        ),
        "faults": CommandEntry(
            "kvctl.cli.commands.heal",
            "List active faults and how many messages each affected.",
            is_harmless=True,
        ),
        "heal": CommandEntry("kvctl.cli.commands.heal", "Remove one or all injected faults."),
        "reset": CommandEntry(
            "kvctl.cli.commands.reset",
            "Heal all faults and start all nodes; --purge erases the data.",
        ),
    },
    "Learning": {
        "demo": CommandEntry(
            "kvctl.demos.cli",
            "Run a guided failure demo, or list the demos.",
            is_harmless=True,
            step_kind="forbidden",
        ),
        "lab": CommandEntry(
            "kvctl.extensions.lab.cli",
            "Step through a simulated cluster one message at a time.",
            subcommands={
                "open": "Step through a simulated cluster one message at a time.",
                "find": "Search for a short sequence of steps that satisfies an assertion.",
                "puzzles": "Solve puzzles by reproducing the anomalies of a replicated store.",
                "check": "Check that a puzzle is ready to hand out.",
                "grade": "Grade solutions to a puzzle, and explain each failure.",
            },
            default_command="open",
            is_harmless=True,
        ),
        "run": CommandEntry("kvctl.demos.cli", "Run a scenario file.", step_kind="forbidden"),
        "help": CommandEntry(
            "kvctl.cli.commands.help", "Read a manual page, or list all pages.", is_harmless=True
        ),
    },
    "Inspection": {
        "where": CommandEntry(
            "kvctl.cli.commands.where",
            "Show the replicas and fallback nodes for a key.",
            is_harmless=True,
        ),
        "inspect": CommandEntry(
            "kvctl.cli.commands.inspect",
            "Show each node's copy of a key, or one node's records.",
            is_harmless=True,
        ),
        "why": CommandEntry(
            "kvctl.cli.commands.why", "Explain the write history of a key.", is_harmless=True
        ),
        "ring": CommandEntry(
            "kvctl.cli.commands.ring",
            "Show each node's share of the token ring.",
            is_harmless=True,
        ),
        "gossip": CommandEntry(
            "kvctl.cli.commands.gossip",
            "Show which peers each node considers up, suspect or down.",
            is_harmless=True,
        ),
        "logs": CommandEntry(
            "kvctl.cli.commands.logs",
            "Print node logs in chronological order.",
            is_harmless=True,
            endless_with=("follow",),
        ),
        "events": CommandEntry(
            "kvctl.cli.commands.events",
            "Print structured node events in chronological order.",
            is_harmless=True,
            endless_with=("follow",),
        ),
        "timeline": CommandEntry(
            "kvctl.cli.commands.timeline",
            "Summarize incidents: their cause, detection, cost and recovery.",
            is_harmless=True,
        ),
        "watch": CommandEntry(
            "kvctl.cli.commands.watch",
            "Stream changes to keys as they happen.",
            is_harmless=True,
            endless_without=("limit", "for_"),
        ),
        "metrics": CommandEntry(
            "kvctl.cli.commands.metrics",
            "Print node metrics in OpenMetrics format.",
            is_harmless=True,
            endless_with=("listen",),
        ),
    },
    "Replication": {
        "hints": CommandEntry(
            "kvctl.cli.commands.hints",
            "Show the hints stored for unreachable nodes.",
            is_harmless=True,
        ),
        "handoff": CommandEntry(
            "kvctl.cli.commands.handoff", "Deliver pending hints now and wait until none remain."
        ),
        "merkle": CommandEntry(
            "kvctl.cli.commands.merkle",
            "Compare two nodes' Merkle trees without repairing them.",
            is_harmless=True,
        ),
        "repair": CommandEntry(
            "kvctl.cli.commands.repair", "Run anti-entropy repair to synchronize replicas."
        ),
    },
    "Applications and testing": {
        "gateway": CommandEntry(
            "kvctl.cli.commands.gateway",
            "Serve the cluster to Redis or HTTP clients.",
            subcommands={
                "redis": "Start a gateway for Redis clients such as redis-cli and redis-py.",
                "http": "Start a gateway for HTTP clients such as curl.",
                "off": "Stop the gateways and leave the cluster running.",
                "status": "Show the state, port and refused connections of the gateways.",
            },
            harmless_subcommands=("status",),
        ),
        "exec": CommandEntry(
            "kvctl.cli.commands.exec",
            "Run a command with the cluster's environment variables set.",
            step_kind="program",
        ),
        "wait": CommandEntry(
            "kvctl.cli.commands.wait",
            "Wait until the cluster meets a condition.",
            is_harmless=True,
        ),
        "check": CommandEntry(
            "kvctl.extensions.check_runner.cli",
            "Test a store's consistency guarantees under injected faults.",
        ),
        "bench": CommandEntry(
            "kvctl.cli.commands.bench", "Measure throughput and latency, verifying every read."
        ),
    },
    "Import and backup": {
        "load": CommandEntry(
            "kvctl.cli.commands.load",
            "Import records from JSON, JSON Lines, CSV or TSV.",
            runs_program_with=("merge",),
        ),
        "dump": CommandEntry(
            "kvctl.cli.commands.dump", "Export all records as JSON Lines or CSV.", is_harmless=True
        ),
        "backup": CommandEntry(
            "kvctl.cli.commands.backup", "Back up all records, including siblings, to a directory."
        ),
        "restore": CommandEntry("kvctl.cli.commands.restore", "Restore a backup into a cluster."),
    },
    "Shell and scripts": {
        "completion": CommandEntry(
            "kvctl.cli.commands.completion",
            "Set up shell completion for bash, zsh or fish.",
            subcommands={
                "show": "Print the completion script for a shell.",
                "install": "Install shell completion for the current user.",
                "offer": "Print completion candidates for the shell's completion script.",
            },
            harmless_subcommands=("show", "offer"),
            is_harmless=True,
        ),
        "schema": CommandEntry(
            "kvctl.cli.commands.schema",
            "Print the JSON Schema of a command's -o json output.",
            is_harmless=True,
        ),
        "version": CommandEntry(
            "kvctl.cli.commands.version",
            "Print the kvctl, data format and protocol versions.",
            is_harmless=True,
        ),
    },
    "Maintenance": {
        "flush": CommandEntry(
            "kvctl.cli.commands.storage", "Write each node's memtable to a new SSTable."
        ),
        "compact": CommandEntry(
            "kvctl.cli.commands.storage", "Merge each node's SSTables into one."
        ),
        "salvage": CommandEntry(
            "kvctl.cli.commands.storage", "Keep a node's readable records, and set the rest aside."
        ),
        "recover": CommandEntry(
            "kvctl.cli.commands.recover",
            "Restore the records in lost+found that the cluster lacks.",
        ),
        "nodetool": CommandEntry(
            "kvctl.cli.commands.nodetool",
            "Run nodetool on a node of a local Cassandra cluster.",
            step_kind="program",
        ),
    },
}
"""The command entries, grouped by their heading in `kvctl --help`, everyday ones first."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
BRIEF_COMMANDS = frozenset(
    {"status", "ls", "wait", "conflicts", "hints"}
    | {"where", "inspect", "why", "ring", "gossip", "timeline"}
    | {"kill", "start", "stop", "pause", "resume"}
    | {"partition", "isolate", "link", "clock", "disk", "faults", "heal"}
)
"""The commands that usually exit within seconds, and use little of what their modules import."""
ALIASES: dict[str, tuple[str, ...]] = {
    "delete": ("del",),
    "health": ("status", "--check"),
    "list": ("ls",),
    "ps": ("status",),
    "rm": ("del",),
}
"""Command names from other tools, mapped to the equivalent kvctl arguments."""
SUBCOMMAND_ALIASES = {("node", "remove"): "rm"}
"""Other names for the commands of a group."""
IMPLIED_SUBCOMMANDS = {("completion", shell): "show" for shell in ("bash", "zsh", "fish")}
"""The subcommand that is meant when an argument directly follows the name of its group."""
