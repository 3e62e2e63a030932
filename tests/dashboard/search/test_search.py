"""The seeded explorer, at the size that each tier can afford, and proof that it finds crashes."""

import secrets
from functools import wraps

import pytest

from kvctl.dashboard.dialogs.partition import PartitionDialog
from kvctl.dashboard.widgets.hinted_key_table import HintedKeyTable
from kvctl.dashboard.widgets.sorted_table import SortedTable
from tests.cluster.engines.contract_clusters import skip_without_cassandra
from tests.dashboard.search.explorer import choose_case, explore
from tests.dashboard.search.session import check, replay_steps, shrink
from tests.dashboard.search.targets import STARTS

pytestmark = pytest.mark.slow


@pytest.mark.sample(
    "lab-empty", "replay-partition", "rewound-recovery", ci=("lab-two-dcs", "live-dead-nodes")
)
@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize("target", ["lab", "replay", "rewound", "live"])
def test_explorer(target: str, start: str) -> None:
    seed = list(STARTS).index(start)
    check(explore(choose_case(target, seed, start), seed, steps=40))


@pytest.mark.long
@pytest.mark.parametrize("target", ["lab", "replay", "rewound", "live", "temporary", "cassandra"])
def test_explorer_with_a_fresh_seed(target: str) -> None:
    seed, start = secrets.randbelow(10**9), ""
    if target == "cassandra":
        skip_without_cassandra()
        start = "healthy"
    check(explore(choose_case(target, seed, start), seed, steps=200))


PLANTED_BUGS = {
    "hinted-keys": (HintedKeyTable, "paint", lambda _, head, empty: head and head.keys),
    "sorted-table": (SortedTable, "on_resize", lambda table: 0 < table.size.width < 30),
    "partition-dialog": (PartitionDialog, "action_preset", lambda *_: True),
}
"""A method, and the arguments for which it will fail."""


@pytest.mark.long
@pytest.mark.parametrize("name", PLANTED_BUGS)
def test_the_explorer_finds_and_shrinks_a_planted_bug(name, monkeypatch) -> None:
    owner, method, fails = PLANTED_BUGS[name]
    original = getattr(owner, method)

    @wraps(original)
    def planted(*arguments):
        if fails(*arguments):
            raise LookupError(name)
        return original(*arguments)

    monkeypatch.setattr(owner, method, planted)
    crashes = (explore(choose_case("lab", seed), seed, steps=100) for seed in range(201, 240))
    crash = shrink(next(filter(None, crashes)))
    assert crash.error.args == (name,) and len(crash.steps) <= 5
    assert replay_steps(crash.case, crash.steps).symptom == crash.symptom
