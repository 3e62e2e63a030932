"""Every command by name: the module it lives in, and the line that `kvctl --help` shows of it.

A command's module is imported only when the command runs, because `kvctl get` should not pay for
the imports of all others. So the summaries stand here a second time; a test compares them with the
commands' own.
"""

from __future__ import annotations

from typing import NamedTuple


class Entry(NamedTuple):
    """Where a command lives."""

    module: str
    summary: str
    is_group: bool
    """Whether the module's commands are commands of this one."""
    usual: str
    """Of a group, the command that runs if none is named; "" if one has to be."""
    only_reads: bool


_TABLE = """
Clusters
    up          manage.up             Start a cluster, creating it if it does not exist.
    down        manage.up             Stop a cluster; add --purge to delete its data.
    ls*         manage.up             List the clusters on this machine.
    doctor      manage.up             Diagnose leftover or corrupt state; --fix repairs it.
    gateway     manage.gateway/       Serve the cluster to Redis clients.
    exec        manage.execute        Run a command with the cluster's environment variables set.
    config      manage.config/        Validate, show, change and explain settings.
Nodes
    status*     observe.status        Show the state and health of each node.
    start       manage.nodes          Start nodes and wait until they are ready.
    stop        manage.nodes          Stop nodes gracefully.
    restart     manage.nodes          Stop nodes gracefully and start them again.
    kill        manage.nodes          Kill nodes immediately (SIGKILL).
    pause       manage.nodes          Suspend nodes so that they stop responding (SIGSTOP).
    resume      manage.nodes          Resume paused nodes (SIGCONT).
    wipe        manage.nodes          Erase the data of nodes and restart them empty.
    autoscale   manage.autoscale/     Scale the cluster automatically with load.
    node        manage.members/       Add, remove, replace and resize nodes.
Data
    put         data.writes           Store a value under a key.
    get*        data.get              Print the value of a key.
    del         data.writes           Delete a key.
    scan*       data.scan             List keys and values, optionally by prefix.
    conflicts*  data.conflicts        List keys that have conflicting versions (siblings).
    resolve     data.conflicts        Replace a key's siblings with a single value.
    load        data.transfer         Import records from JSON, JSON Lines, CSV or TSV.
    dump*       data.transfer         Export all records as JSON Lines or CSV.
    backup      data.backup           Back up all records, including siblings, to a directory.
    restore     data.backup           Restore a backup into a cluster.
Network
    partition   experiment.faults     Partition the network between groups of nodes.
    isolate     experiment.faults     Disconnect a node from its peers, in one or both directions.
    link        experiment.faults     Add latency, message loss or cuts to individual links.
    faults*     experiment.faults     List active faults and how many messages each affected.
    heal        experiment.faults     Remove one or all injected faults.
Replication
    hints       observe.replication   Show the hints stored for unreachable nodes.
    handoff     observe.replication   Deliver pending hints now and wait until none remain.
    merkle*     observe.replication   Compare two nodes' Merkle trees without repairing them.
    repair      observe.replication   Run anti-entropy repair to synchronize replicas.
Inspection and testing
    dashboard*  observe.dashboard     Monitor the cluster and inject faults in a terminal UI.
    ring*       observe.ring          Show each node's share of the token ring.
    where*      observe.ring          Show the replicas and fallback nodes for a key.
    why*        observe.why           Explain the write history of a key.
    gossip*     observe.gossip        Show which peers each node considers up, suspect or down.
    wait*       observe.gossip        Wait until the cluster meets a condition.
    logs*       observe.logs          Print node logs in chronological order.
    events*     observe.logs          Print structured node events in chronological order.
    watch*      observe.watch         Stream changes to keys as they happen.
    metrics*    observe.metrics       Print node metrics in OpenMetrics format.
    check       experiment.check      Test a store's consistency guarantees under injected faults.
    bench       experiment.bench      Measure throughput and latency, verifying every read.
    lab         experiment.lab/open   Step through a simulated cluster one message at a time.
Demos
    demo        .demos.commands       Run a guided failure demo, or list the demos.
    run         .demos.commands       Run a scenario file.
Help
    help*       .manual.help          Read a manual page, or list all pages.
    version*    .manual.help          Print the kvctl, data format and protocol versions.
Shell
    completion* manage.completion/    Set up shell completion for bash, zsh or fish.
    schema*     .manual.schemas       Print the JSON Schema of a command's -o json output.
"""
"""Name, module in `kvctl.cli.commands` (with a dot: beside it) and summary. A star: it changes
nothing, whatever its options. A slash: it is a group."""


def _read(table: str) -> dict[str, dict[str, Entry]]:
    sections: dict[str, dict[str, Entry]] = {}
    for line in table.strip().splitlines():
        if not line.startswith(" "):
            section = sections[line] = {}
            continue
        name, place, summary = line.split(maxsplit=2)
        module, group, usual = place.partition("/")
        module = f"kvctl.cli{module}" if module.startswith(".") else f"kvctl.cli.commands.{module}"
        entry = Entry(module, summary, bool(group), usual, name.endswith("*"))
        section[name.rstrip("*")] = entry
    return sections


SECTIONS = _read(_TABLE)
"""Title in `kvctl --help` → command → where it lives."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
ALIASES: dict[str, tuple[str, ...]] = {
    "delete": ("del",),
    "health": ("status", "--check"),
    "list": ("ls",),
    "ps": ("status",),
    "rm": ("del",),
}
"""Names from other tools → the command here."""
