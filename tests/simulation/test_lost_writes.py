"""Seeded runs that compare the writes that `why` and `timeline` call lost with the truth.

The truth comes from the values on the disks and from what each client had read. It never consults a
vector clock or an event.
"""

import pytest

from kvctl.analysis.keys.key_history import trace_history
from kvctl.analysis.keys.lost_writes import DataLosses, find_lost_writes
from kvctl.engine.operator_events import OPERATOR, OperatorWiped
from kvctl.extensions.lab.steps.admin_client import read_copies
from kvctl_node.causality.dvvset import decode_object
from tests.simulation.dashboard.test_sibling_clocks_shown import KEY, RecordedRun, key_events

pytestmark = pytest.mark.slow


class LossyRun(RecordedRun):
    """Writes with W=1, during partitions whose nodes are often wiped, before or after the heal."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.wipes: list[OperatorWiped] = []

    def play_round(self, number: int) -> None:
        cluster, rng = self.cluster, self.rng
        side = rng.sample(sorted(cluster.hosts), rng.randint(1, 2))
        cluster.isolate(side)
        cluster.run_for(3)
        for step in range(rng.randint(1, 3)):
            self.write(f"v{number}{step}", via=rng.choice([*side, ""]))
        if rng.random() < 0.4:
            cluster.heal()
            cluster.run_for(rng.choice((0.05, 2)))
        for name in side:
            if rng.random() < 0.7:
                cluster.kill(name)
                cluster.wipe(name)
                self.wipes.append(OperatorWiped(name, False, at_ms=cluster.wall_ms, node=OPERATOR))
                cluster.start(name)
        cluster.run_for(0.1)
        self.check()
        cluster.heal()
        cluster.run_for(rng.choice((0.1, 3)))

    def truly_lost(self) -> set[bytes]:
        records = map(decode_object, self.records().values())
        held = {sibling.value for record in records for sibling in record.siblings}
        superseded = set().union(*(self.seen[value] for value in held | self.acknowledged))
        return self.acknowledged - held - superseded

    def check(self) -> None:
        events = key_events(self.cluster)
        writes = sorted((effect.write for effect in trace_history(events)), key=lambda w: w.at_ms)
        values = dict(zip((write.at_ms for write in writes), sorted(self.dots), strict=True))
        losses = DataLosses([*self.cluster.node_events, *self.wipes])
        found = find_lost_writes(
            losses.endangered(events), lambda key: read_copies(self.cluster, key.encode())
        )
        assert {values[item.write.at_ms] for item in found.writes} == self.truly_lost()
        assert {item.key for item in found.writes} <= {KEY}
        self.checked.update(lost=len(found.writes), endangered=len(losses.endangered(events)))


def run_seed(seed: int) -> LossyRun:
    run = LossyRun(seed)
    for number in range(5):
        run.play_round(number)
    return run


def test_exactly_the_writes_that_are_gone_are_reported() -> None:
    checked = run_seed(0).checked + run_seed(1).checked
    assert 0 < checked["lost"] < checked["endangered"]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2, 60))
def test_the_reports_match_the_truth_for_many_seeds(seed: int) -> None:
    run_seed(seed)
