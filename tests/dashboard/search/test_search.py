"""The search for crashes, at the size that each tier can afford, and proof that it finds them."""

from __future__ import annotations

import secrets
from functools import wraps

import pytest

from kvctl.dashboard.dialogs.partition import PartitionDialog
from kvctl.dashboard.widgets.hinted_key_table import HintedKeyTable
from kvctl.dashboard.widgets.sorted_table import SortedTable
from tests.cluster.engines.contract_clusters import skip_without_cassandra
from tests.dashboard.search.explorer import choose_case, explore
from tests.dashboard.search.sample_keys import SAMPLES_BY_NAME
from tests.dashboard.search.session import Case, Crash, replay_steps, run_steps, shrink
from tests.dashboard.search.sweep import PAGES, START, sweep
from tests.dashboard.search.targets import SIMULATED_TARGETS, STARTS

pytestmark = pytest.mark.slow


def check(crash: Crash | None) -> None:
    if crash is not None:
        is_deterministic = crash.case.target in SIMULATED_TARGETS
        pytest.fail(str(shrink(crash) if is_deterministic else crash), pytrace=False)


def sweep_samples(target: str, *names: str, **options: object) -> Crash | None:
    def steps(app):
        for name in names:
            yield from sweep(app, SAMPLES_BY_NAME[name], **options)

    return run_steps(Case(target, START, names), steps)


@pytest.mark.sample("absent", ci=("markup", "deleted", "set", "long"))
@pytest.mark.parametrize("name", SAMPLES_BY_NAME)
def test_sweep_of_the_pages_about_one_key(name: str) -> None:
    check(sweep_samples("lab", name, pages=PAGES[:2], every_key=False))


@pytest.mark.long
@pytest.mark.parametrize("target", ["lab", "replay", "live"])
def test_sweep_of_every_binding(target: str) -> None:
    """Each run takes another sample, because a sweep of them all takes half an hour."""
    check(sweep_samples(target, secrets.choice(list(SAMPLES_BY_NAME)), every_key=True))


@pytest.mark.long
@pytest.mark.parametrize("target", ["lab", "replay", "live"])
def test_sweep_of_every_kind_of_key(target: str) -> None:
    check(sweep_samples(target, *SAMPLES_BY_NAME, every_key=False))


@pytest.mark.sample("lab-empty", "replay-partition", ci=("lab-two-dcs", "live-dead-nodes"))
@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize("target", ["lab", "replay", "live"])
def test_explorer(target: str, start: str) -> None:
    seed = list(STARTS).index(start)
    check(explore(choose_case(target, seed, start), seed, steps=40))


@pytest.mark.long
@pytest.mark.parametrize("target", ["lab", "replay", "live", "cassandra"])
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
