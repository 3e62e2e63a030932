"""The choice of faults, and the text that replays them."""

import math
from collections import Counter

from kvctl.extensions.simulate.faults.kinds import Action, Kind, Step
from kvctl.extensions.simulate.faults.random_schedule import RandomSchedule, SearchPlan
from kvctl.extensions.simulate.faults.schedule import parse_schedule
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS

NODES = ("n1", "n2", "n3")


def test_late_iterations_of_a_loop_draw_first_faults() -> None:
    def loop(schedule):
        for number in range(1, 41):
            schedule.fault_at(Step((1, number), Action.WRITE, number / 10))
        return schedule

    plan = SearchPlan(0, list(Kind), NODES, math.inf)
    plan.learn(loop(RandomSchedule(plan, 1)), 1)
    quarters = Counter()
    for number in range(2, 202):
        schedule = loop(RandomSchedule(plan, number))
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
        plan = SearchPlan(0, list(Kind), NODES, math.inf)
        plan.mean_length = 20
        schedules = (RandomSchedule(plan, number) for number in range(2, 502))
        return sum(schedule.fault_at(step) is not None for schedule in schedules)

    assert count_faults(True) > 2 * count_faults(False) > 0
