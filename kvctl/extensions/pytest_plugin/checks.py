"""The implementation of the `kvctl_check` fixture, which runs `kvctl check` inside a test."""

from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from kvctl.extensions.check.verdict import Result, Verdict, summary_lines
from kvctl.extensions.check_runner.api import check_cluster
from kvctl.extensions.check_runner.options import default_workload

if TYPE_CHECKING:
    from kvctl.api import Cluster


def make_check_function(
    directory: Path, properties: list[tuple[str, object]]
) -> Callable[..., Verdict]:
    """Return the fixture's function, which saves each run and adds its path to `properties`."""

    def check(
        workload: str | None = None,
        *,
        faults: str = "kill,partition",
        time: str = "10s",
        seed: int = 0,
        demand: str = "",
        cluster: "Cluster | None" = None,
        linearizable: bool = False,
        **options: Any,
    ) -> Verdict:
        if workload is None:
            workload = default_workload(linearizable=linearizable)
        name = f"check-{workload}-{seed}"
        candidates = (
            directory / (f"{name}-{number}" if number > 1 else name) for number in count(1)
        )
        out = next(path for path in candidates if not path.exists())
        verdict = check_cluster(
            workload,
            cluster=None if cluster is None else cluster.name,
            home=None if cluster is None else cluster.home,
            faults=faults,
            time=time,
            seed=seed,
            demand=demand,
            out=out,
            linearizable=linearizable,
            **options,
        )
        # This is equivalent to `record_property`, which warns under the default JUnit format.
        properties.append(("kvctl_check", str(out)))
        if verdict.result is not Result.VALID:
            lines = [*summary_lines(verdict), f"saved the history in {out}"]
            pytest.fail("\n".join(lines), pytrace=False)
        return verdict

    return check
