"""What the fixture `kvctl_check` does: a whole `kvctl check` within a test."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from kvctl.check.verdict import Result, Verdict, summary_lines
from kvctl.harness.api import verdict_on

if TYPE_CHECKING:
    from kvctl.api import Cluster


def checking(folder: Path, properties: list[tuple[str, object]]) -> Callable[..., Verdict]:
    """The function that a test calls. Its files are in `folder`, and `properties` say where."""

    def check(
        workload: str = "register",
        *,
        faults: str = "kill,partition",
        time: str = "10s",
        seed: int = 0,
        demand: str = "",
        cluster: Cluster | None = None,
        **options: Any,
    ) -> Verdict:
        name = f"check-{workload}-{seed}"
        places = (folder / (f"{name}-{number}" if number > 1 else name) for number in count(1))
        out = next(place for place in places if not place.exists())
        verdict = verdict_on(
            cluster,
            workload,
            faults=faults,
            time=time,
            seed=seed,
            demand=demand,
            out=out,
            **options,
        )
        # As `record_property` does it, which warns of the usual kind of JUnit reports.
        properties.append(("kvctl_check", str(out)))
        if verdict.result is not Result.VALID:
            lines = [*summary_lines(verdict), f"saved the history in {out}"]
            pytest.fail("\n".join(lines), pytrace=False)
        return verdict

    return check
