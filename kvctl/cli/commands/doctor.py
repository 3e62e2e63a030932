"""`kvctl doctor`: diagnose problems with clusters, and optionally repair them."""

from typing import Annotated

from kvctl.api import Cluster
from kvctl.cli.context import Invocation
from kvctl.cli.error_handler import hint_with_cluster
from kvctl.cli.registration import command
from kvctl.cli.render.faults import active_faults_note
from kvctl.cluster.faults.fault_files import node_directories
from kvctl.cluster.home import Home
from kvctl.engine.registry import inventory_of
from kvctl.engine.reports import DoctorFinding
from kvctl.errors import ExitCode
from kvctl.paths import cluster_directory, cluster_names
from kvctl.terminal.output import Columns, OutputFormat, Table


@command("doctor", ignore_broken_pipe=True)
def doctor(
    run: Invocation,
    *,
    fix: Annotated[bool, "Repair the problems that can be fixed automatically."] = False,
) -> ExitCode:
    """Diagnose problems with clusters; add --fix to repair them.

    Checks all clusters for orphaned processes, stale process records, unreadable configuration
    files, wrong file permissions, nodes that reject writes, and data in lost+found. Exits with
    code 1 if any problem remains. Injected faults are listed but do not count as problems, nor do
    entries in lost+found whose data the cluster has rebuilt. --fix checks the records of every
    entry against the cluster, but never deletes an entry (see `kvctl help lost+found`).

    Examples:
      kvctl doctor            list problems and what --fix would do
      kvctl doctor --fix      repair them
    """
    findings = Home(lock_wait_s=run.wait_timeout_s).doctor(fix=fix)
    # A remedy that contains a path is printed below the table. A table cell could wrap it in the
    # middle of the path, and the command could then not be pasted.
    is_wrapped = run.out.is_terminal and run.out.format is OutputFormat.TABLE
    below = [finding for finding in findings if is_wrapped and "/" in finding.fix]
    columns: Columns = {
        "KIND": "kind",
        "SUBJECT": "subject",
        "FINDING": "message",
        "REMEDY": lambda finding: "see below" if finding in below else _remedy(finding),
    }
    run.out.result({"findings": findings}, Table.from_items(findings, columns), findings)
    for finding in below:
        run.out.line(f"{finding.subject}: {_remedy(finding)}")
    if not findings:
        run.out.note_if_table("no problems found")
    for name in cluster_names():
        _note_faults(run, name)
    is_healthy = all(finding.fixed or finding.informational for finding in findings)
    return ExitCode.DONE if is_healthy else ExitCode.NO


def _remedy(finding: DoctorFinding) -> str:
    if finding.fixed:
        return f"done: {finding.fix}"
    return f"--fix: {finding.fix}" if finding.fixable else finding.fix


def _note_faults(run: Invocation, name: str) -> None:
    """List a cluster's injected faults, which are intentional but can explain puzzling behavior."""
    directory = cluster_directory(name)
    if inventory := inventory_of(directory):
        faults = inventory.active_faults(directory.path)
    else:
        faults = Cluster(name=name).network.persisted_faults()
    if faults:
        members = inventory.node_names(directory.path) if inventory else node_directories(directory)
        run.out.note(f"{name}: {hint_with_cluster(active_faults_note(faults, members), name)}")
