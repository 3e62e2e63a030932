"""Rendering of the report as a self-contained HTML page without scripts or network access."""

from collections.abc import Sequence
from importlib import resources

from jinja2 import Environment, StrictUndefined

from kvctl.extensions.check.guarantees import GUARANTEES
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.verdict import (
    Verdict,
    fault_errors,
    result_labels,
    tolerated_note,
    unknown_reasons,
)
from kvctl.extensions.check_runner.report.plots import plot_run
from kvctl.extensions.check_runner.report.violation_timeline import draw_violation

TIMELINES_MAX = 12


def render_report(
    history: History, verdict: Verdict, *, title: str, commands: Sequence[str]
) -> str:
    """Return the HTML report. `title` describes the run, and `commands` reproduce it."""
    template = (
        resources.files("kvctl.extensions.check_runner.report")
        .joinpath("report.html.jinja")
        .read_text("utf-8")
    )
    environment = Environment(autoescape=True, undefined=StrictUndefined, trim_blocks=True)
    violations = [violation for finding in verdict.findings for violation in finding.violations]
    # List violations of required guarantees first, because only they determine the verdict.
    violations.sort(key=lambda violation: violation.guarantee not in verdict.promised)
    return environment.from_string(template).render(
        title=title,
        commands=commands,
        verdict=verdict,
        document=verdict.to_json(),
        definitions=GUARANTEES,
        results=result_labels(verdict),
        tolerated_note=tolerated_note(verdict),
        caveats=[*unknown_reasons(verdict), *fault_errors(history)],
        plot=plot_run(history),
        faults=verdict.faults,
        has_replicas=any(op.replicas for op in history.operations),
        violations=[
            (violation, draw_violation(history, violation))
            for violation in violations[:TIMELINES_MAX]
        ],
        omitted=max(0, sum(finding.violated for finding in verdict.findings) - TIMELINES_MAX),
    )
