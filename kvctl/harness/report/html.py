"""The report as one HTML file: it needs no other file, no script and no network."""

from __future__ import annotations

from collections.abc import Sequence
from importlib import resources

from jinja2 import Environment, StrictUndefined

from kvctl.check.guarantees import GUARANTEES
from kvctl.check.history.history import History
from kvctl.check.verdict import Verdict, result_labels, tolerated_note
from kvctl.harness.report.plots import plot_run
from kvctl.harness.report.timeline import draw_violation

PICTURES_MAX = 12


def html_report(history: History, verdict: Verdict, *, title: str, commands: Sequence[str]) -> str:
    """`title`: what was checked; `commands`: command lines that repeat the run."""
    template = (
        resources.files("kvctl.harness.report").joinpath("report.html.jinja").read_text("utf-8")
    )
    environment = Environment(autoescape=True, undefined=StrictUndefined, trim_blocks=True)
    broken = [violation for finding in verdict.findings for violation in finding.violations]
    # Violations of promised guarantees come first: only they decide the verdict.
    broken.sort(key=lambda one: one.guarantee not in verdict.promised)
    return environment.from_string(template).render(
        title=title,
        commands=commands,
        verdict=verdict,
        document=verdict.to_json(),
        sentences=GUARANTEES,
        results=result_labels(verdict),
        tolerated_note=tolerated_note(verdict),
        plot=plot_run(history),
        faults=verdict.faults,
        names_servers=any(one.replicas for one in history.operations),
        violations=[(one, draw_violation(history, one)) for one in broken[:PICTURES_MAX]],
        left_out=max(0, sum(one.violated for one in verdict.findings) - PICTURES_MAX),
    )
