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
    up          manage.up             Start a cluster, making it first if there is none.
    down        manage.up             Stop a cluster; its data stays unless --purge.
    ls*         manage.up             List the clusters on this machine.
    doctor      manage.up             Find what is left over or damaged, and mend it with --fix.
    gateway     manage.gateway/       Let clients of Redis work with the cluster.
    exec        manage.execute        Run a command with the cluster in its environment.
    config      manage.config/        Check, show, change and explain settings.
Nodes
    status*     observe.status        Show the facts about every node: process, socket, answer.
    start       manage.nodes          Start nodes and wait until they serve.
    stop        manage.nodes          Stop nodes cleanly.
    restart     manage.nodes          Stop nodes cleanly and start them again.
    kill        manage.nodes          Kill nodes at once (SIGKILL).
    pause       manage.nodes          Freeze nodes (SIGSTOP): there, but silent.
    resume      manage.nodes          Let paused nodes go on (SIGCONT).
    wipe        manage.nodes          Destroy the disks of nodes; they start again empty.
    autoscale   manage.autoscale/     Add and remove servers by themselves, as the load asks.
    node        manage.members/       Who belongs to the cluster, and what changes.
Data
    put         data.writes           Store a value under a key.
    get*        data.get              Print the value of a key.
    del         data.writes           Delete a key.
    scan*       data.scan             List keys and values, by prefix.
    conflicts*  data.conflicts        List the keys that have siblings.
    resolve     data.conflicts        Replace the siblings of a key by one value.
    load        data.transfer         Store records from JSON Lines, or other JSON.
    dump*       data.transfer         Write all records as JSON Lines.
    backup      data.backup           Write all records into a directory, siblings included.
    restore     data.backup           Bring a backup into a cluster, so that both hold the same.
Network
    partition   experiment.faults     Cut the network between groups of nodes.
    isolate     experiment.faults     Cut a node off from all others, or only one direction.
    link        experiment.faults     Make single links slow, lossy or dead, each way by itself.
    faults*     experiment.faults     List the active faults and how many messages each hit.
    heal        experiment.faults     Lift injected faults, all or one.
Replication
    hints       observe.replication   Show the writes kept for nodes that could not be reached.
    handoff     observe.replication   Push the hints home now, and wait until none is left.
    merkle*     observe.replication   Compare two nodes by their Merkle trees; changes nothing.
    repair      observe.replication   Compare Merkle trees and merge what differs, both ways.
Insight
    dashboard*  observe.dashboard     Watch the cluster on a screen, and break it with a keypress.
    ring*       observe.ring          Show who owns how much of the ring.
    where*      observe.ring          Show which nodes own a key, and who stands in for them.
    why*        observe.why           Tell how a key came to be what it is.
    gossip*     observe.gossip        Show what each node believes of each other.
    wait*       observe.gossip        Wait until something is true of the cluster.
    logs*       observe.logs          Print the nodes' logs, merged by time.
    events*     observe.logs          Print what happened inside the nodes, merged by time.
    watch*      observe.watch         Print keys as they change.
    metrics*    observe.metrics       Print figures of all nodes as OpenMetrics text.
    check       experiment.check      Put a store to the test: workload, faults, history, verdict.
    bench       experiment.bench      Measure throughput and latency, and verify what is read.
    lab         experiment.lab/open   Be the network and the clock of a cluster, step by step.
Demos
    demo        .demos.commands       Play a guided failure demo; without a name, list them.
    run         .demos.commands       Play a scenario file.
Help
    help*       .manual.help          Read the manual: all topics, or one of them.
    version*    .manual.help          Print the versions of the program, its data and its protocol.
Shell
    completion* manage.completion/    Set up completion for bash, zsh or fish.
    schema*     .manual.schemas       Print the JSON Schema of what a command prints with -o json.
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
