"""The choice of faults, and the text that replays them."""

from collections import Counter

from kvctl.sim.explore.faults import Action, Kind, Step
from kvctl.sim.explore.random_schedule import RandomSchedule
from kvctl.sim.explore.schedule import parse_schedule
from kvctl.sim.hosts import WALL_START_MS

NODES = ("n1", "n2", "n3")


def test_late_iterations_of_a_loop_draw_first_faults() -> None:
    def loop(schedule):
        for number in range(1, 41):
            schedule.fault_at(Step((1, number), Action.WRITE, number / 10))
        return schedule

    first = loop(RandomSchedule(0, (), NODES, 0, ()))
    quarters = Counter()
    for seed in range(200):
        schedule = loop(RandomSchedule(seed, list(Kind), NODES, first.length, first.times_s))
        quarters.update((fault.position[1] - 1) // 10 for fault in schedule.faults[:1])
        assert parse_schedule(str(schedule), NODES).start_ms == schedule.start_ms
    assert min(quarters[index] for index in range(4)) >= 15


def test_replay_without_a_start_time_uses_the_usual_one() -> None:
    text = "2953680240 2.1:lost-request"
    schedule = parse_schedule(text, NODES)
    assert (str(schedule), schedule.start_ms) == (text, WALL_START_MS)


def test_a_write_under_a_lease_draws_more_faults() -> None:
    def count_faults(holds_lease):
        step = Step((1, 1), Action.WRITE, 0, holds_lease=holds_lease)
        schedules = (RandomSchedule(seed, list(Kind), NODES, 20, ()) for seed in range(500))
        return sum(schedule.fault_at(step) is not None for schedule in schedules)

    assert count_faults(True) > 2 * count_faults(False) > 0
