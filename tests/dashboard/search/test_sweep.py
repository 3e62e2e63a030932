"""The fixed sweep, at the size that each tier can afford."""

import secrets

import pytest

from tests.dashboard.search.sample_keys import SAMPLES_BY_NAME
from tests.dashboard.search.session import Case, Crash, check, run_steps
from tests.dashboard.search.sweep import PAGES, START, sweep

pytestmark = pytest.mark.slow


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
@pytest.mark.parametrize("name", SAMPLES_BY_NAME)
@pytest.mark.parametrize("target", ["lab", "replay"])
def test_sweep_of_every_page(target: str, name: str) -> None:
    check(sweep_samples(target, name, every_key=False))


@pytest.mark.long
@pytest.mark.parametrize("page", ["key", "browser"])
def test_sweep_of_the_pages_that_read_from_a_real_cluster(page: str) -> None:
    check(sweep_samples("live", *SAMPLES_BY_NAME, pages=[page], every_key=False))
