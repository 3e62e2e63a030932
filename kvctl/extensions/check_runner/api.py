"""The implementation of `Cluster.check` and `kvctl_check`, which take CLI-style arguments."""

from pathlib import Path
from typing import Any

from kvctl.extensions.check.verdict import Verdict, fault_errors
from kvctl.extensions.check_runner.options import Plan, default_workload
from kvctl.extensions.check_runner.runner import checked_run, log
from kvctl.extensions.targets.fault_schedule import parse_fault_kinds
from kvctl.text.durations import parse_duration


def check_cluster(
    workload: str | None,
    *,
    cluster: str | None,
    home: Path | None,
    faults: str,
    time: str,
    demand: str,
    out: Path | None,
    linearizable: bool = False,
    **options: Any,
) -> Verdict:
    """Run a check on the named cluster in `home`, or on a temporary one if `cluster` is None.

    The run's files are written to `out`, if given. `options` are additional fields of `Plan`.
    """
    plan = Plan(
        workload=default_workload(linearizable=linearizable) if workload is None else workload,
        linearizable=linearizable,
        seconds=parse_duration(time, option="time"),
        faults=parse_fault_kinds(faults.split(",")),
        demand=tuple(name.strip() for name in demand.split(",") if name.strip()),
        **options,
    )
    with checked_run(plan, cluster=cluster, home=home, out=out) as run:
        for warning in fault_errors(run.history):
            log.warning(warning)
        if out is not None and run.directory is not None:
            run.write_history()
            run.directory.write_verdict(
                run.history, run.verdict, title=str(plan), commands=(plan.command,)
            )
    return run.verdict
