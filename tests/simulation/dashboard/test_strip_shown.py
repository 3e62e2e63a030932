"""Seeded runs that read the drawn strip, and compare it with the placement that the nodes use.

The clusters have up to 12 nodes in one or two data centers, and most are stopped in the middle of
a membership change.
"""

import random
from typing import NamedTuple

import pytest

from kvctl.analysis.diagrams.range_strip import FALLBACK_MARK, RangeStrip, plain_lines
from kvctl.dashboard.model.key_facts import place_key
from kvctl.dashboard.model.ring_walk import strip_around
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.cluster_map import Phase
from tests.support.held_change import hold_change
from tests.support.observed_cluster import ObservedCluster

pytestmark = pytest.mark.slow

RANGES = 16
WHOLE_RING_WIDTH = 200
DETECTION_S = 8


class Drawing(NamedTuple):
    """What a reader can tell from the text of a strip."""

    numbers: list[int]
    subject: int
    replicas: dict[int, list[str]]
    incoming: dict[int, set[str]]
    starred: list[str]
    """The starred nodes, from the range after the subject onward."""


def read_drawing(strip: RangeStrip, width: int, *, with_neighbors: bool = True) -> Drawing:
    heading, *lines = plain_lines(strip.lines(width, with_neighbors=with_neighbors))
    assert max(map(len, (heading, *lines))) <= width
    titles = heading.split()[1:]
    numbers = [int(title.strip("[]")) for title in titles]
    starts = [f"{heading} ".index(f" {title} ") + 1 for title in titles]
    cells: dict[str, dict[int, list[str]]] = {"replicas": {}, "incoming": {}}
    section = ""
    for line in lines:
        section = line[: starts[0]].strip() or section
        for number, start, end in zip(numbers, starts, [*starts[1:], None], strict=True):
            cells[section].setdefault(number, []).extend(line[start:end].split())
    [at] = [index for index, title in enumerate(titles) if title.startswith("[")]
    walk = [name for number in numbers[at:] + numbers[:at] for name in cells["replicas"][number]]
    return Drawing(
        numbers,
        numbers[at],
        {n: [name.rstrip(FALLBACK_MARK) for name in row] for n, row in cells["replicas"].items()},
        {number: set(cells["incoming"].get(number, ())) for number in numbers},
        [name.rstrip(FALLBACK_MARK) for name in walk if name.endswith(FALLBACK_MARK)],
    )


def random_cluster(seed: int) -> tuple[ObservedCluster, random.Random]:
    """Return a cluster in which `seed` selects the data centers and the state of a change."""
    rng = random.Random(seed)
    size = rng.randint(4, 6)
    dcs = "a" * size + "b" * rng.randint(4, 6) if seed % 2 else ""
    cluster = ObservedCluster(size, dc=dcs, mode="sloppy", partitions=RANGES, seed=seed)
    phase = rng.choice((Phase.PENDING, Phase.SWITCHED)) if seed > 1 else Phase.PENDING
    match seed // 2 % 3:
        case 0:
            hold_change(cluster, phase, add=[cluster.add_host("new", dcs[:1])])
        case 1:
            hold_change(cluster, phase, remove=[f"n{size}"])
    return cluster, rng


def assert_matches(drawing: Drawing, truth: ActiveRing, subject: int) -> None:
    count = len(drawing.numbers)
    assert drawing.subject == subject
    assert drawing.numbers == [(subject - 1 + step) % RANGES for step in range(count)]
    for number in drawing.numbers:
        primaries = truth.preference_list(number).primaries
        assert drawing.replicas[number] == list(primaries)
        assert drawing.incoming[number] == set(truth.final_replicas[number]) - set(primaries)
    if count == RANGES:
        assert drawing.starred == list(truth.preference_list(subject).fallbacks)


@pytest.mark.sample("0", "1", ci="all")
@pytest.mark.parametrize("seed", range(18))
def test_the_strip_shows_the_preference_lists_that_the_nodes_use(seed: int) -> None:
    cluster, rng = random_cluster(seed)
    view, truth = cluster.poll(), cluster.node("n1").parts.ring
    assert bool(truth.moving) == (seed // 2 % 3 != 2)
    for subject in range(RANGES):
        for strip in (strip_around(view, subject), RangeStrip.from_ring(truth, subject)):
            whole = read_drawing(strip, WHOLE_RING_WIDTH)
            assert len(whole.numbers) == RANGES
            assert_matches(whole, truth, subject)
            assert_matches(read_drawing(strip, rng.randint(24, 80)), truth, subject)
            cut = read_drawing(strip, WHOLE_RING_WIDTH, with_neighbors=False)
            assert cut.numbers == [*whole.numbers[1:], whole.numbers[0]][: len(cut.numbers)]
            assert cut.replicas.items() <= whole.replicas.items()
            assert cut.starred == whole.starred
            earlier = {name for number in cut.numbers[:-1] for name in cut.replicas[number]}
            assert not (cut.starred and earlier.issuperset(cut.starred)), "a needless column"


@pytest.mark.ci
@pytest.mark.parametrize("seed", [4, 5, 10, 11, 16, 17])
def test_a_hint_goes_to_the_first_starred_node_of_its_data_center(seed: int) -> None:
    cluster, rng = random_cluster(seed)
    key = f"key{rng.random()}"
    strip = place_key(cluster.poll(), key).strip
    drawing, dcs = read_drawing(strip, WHOLE_RING_WIDTH), cluster.config.centers
    victim, *others = drawing.replicas[drawing.subject]
    expected = next(name for name in drawing.starred if dcs.get(name) == dcs.get(victim))
    cluster.kill(victim)
    cluster.run_for(DETECTION_S)
    via = next(name for name in others if dcs.get(name) == dcs.get(victim))
    with Driver(cluster, seed=seed) as driver:
        driver.client("client").put(key, "v", via=via)
    cluster.run_for(1)
    assert [holder for holder, target in cluster.poll().hints if target == victim] == [expected]
