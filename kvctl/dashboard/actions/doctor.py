"""The action behind `:doctor`, which lists one cluster's problems with their remedies."""

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from rich.text import Text

from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.engine.roles import NodeControl
from kvctl.paths import cluster_directory
from kvctl.text.plural import pluralize

if TYPE_CHECKING:
    from kvctl.engine.base import Engine
    from kvctl.engine.reports import DoctorFinding

LOCK_WAIT_S = 5.0


def doctor() -> Action:
    """Build an action that diagnoses the cluster on display, and fixes nothing."""

    def perform(engine: "Engine") -> ActionResult:
        from kvctl.cluster.doctor import diagnose_cluster  # noqa: PLC0415 - not in a browser

        engine.require(NodeControl, ("doctor",))
        findings = diagnose_cluster(cluster_directory(engine.name), LOCK_WAIT_S, fix=False)
        problems = sum(not finding.informational for finding in findings)
        message = f"found {pluralize(problems, 'problem')}" if problems else "no problems found"
        return ActionResult(message, report=partial(finding_lines, findings))

    return Action(("doctor",), perform, is_read_only=True)


def finding_lines(findings: "Sequence[DoctorFinding]", shell: ShellCommands) -> list[Text]:
    """Describe each finding and its remedy, starting with those that need action."""
    lines = []
    for finding in sorted(findings, key=lambda finding: finding.informational):
        remedy = f"run `kvctl doctor --fix` to {finding.fix}" if finding.fixable else finding.fix
        style = "bold" if finding.informational else f"bold {WARN}"
        lines.append(Text.assemble((f"{finding.subject}: ", style), shell.prose(finding.message)))
        if remedy := shell.advice(remedy):
            lines.append(Text(f"Remedy: {remedy}", "bold"))
        lines.append(Text())
    if not findings:
        return []
    if not shell.can_reach_cluster:
        return [*lines, Text("Shell commands are omitted, because the cluster is temporary.", DIM)]
    lines.append(Text("Run these commands in a shell.", DIM))
    if any(finding.fixable for finding in findings):
        lines.append(Text("--fix also repairs your other clusters.", DIM))
    return lines
