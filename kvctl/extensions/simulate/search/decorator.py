"""The `simulate` decorator, which checks its options and patches the process for a search."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from functools import partial
from typing import Any, Literal

from msgspec.structs import replace

from kvctl.cluster.argument_types import with_checked_arguments
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import SimulationError
from kvctl.extensions.simulate.adapters.asgi import simulated_asgi
from kvctl.extensions.simulate.faults.kinds import NODE_FAULTS, check_server_faults, parse_kinds
from kvctl.extensions.simulate.faults.schedule import parse_schedule
from kvctl.extensions.simulate.redis.earlier_threads import EarlierThreads
from kvctl.extensions.simulate.redis.server_choice import fakeredis_problem, simulated_redis
from kvctl.extensions.simulate.runs.run import ClusterNeededError, Limits, current_actor
from kvctl.extensions.simulate.runtime.clocks import simulated_clocks
from kvctl.extensions.simulate.runtime.finalizers import manual_collections
from kvctl.extensions.simulate.runtime.network_guard import NetworkPolicy, guard_network
from kvctl.extensions.simulate.runtime.patches import simulated_stdlib
from kvctl.extensions.simulate.runtime.process_ids import simulated_process_ids
from kvctl.extensions.simulate.runtime.signals import simulated_signals
from kvctl.extensions.simulate.runtime.threads import simulated_threads
from kvctl.extensions.simulate.search.runners import failing_subtests, output_marker, wrap_test
from kvctl.extensions.simulate.search.searcher import Search
from kvctl.extensions.simulate.search.simulation import Simulation
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError

__tracebackhide__ = True

overrides: ContextVar[Mapping[str, int]] = ContextVar("overrides")
"""The values of `runs` and `seed` from pytest's command line."""
_NO_PAUSES_HINT = 'to disable pauses, list the `faults` without "app-pause"'


@with_checked_arguments
def simulate(
    test: Callable[..., object] | None = None,
    /,
    *,
    nodes: int = 3,
    replicas: int | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    mode: str | None = None,
    linearizable: Sequence[str] = (),
    faults: Sequence[str] | None = None,
    redis: bool | Literal["gateway"] = False,
    network: NetworkPolicy = "deny",
    separate_pids: bool = False,
    runs: int = 200,
    seed: int = 0,
    replay: str | None = None,
    timeout_s: float | None = None,
    steps_max: int = 10_000,
    stall_s: float = 10.0,
    pause_s_max: float | None = None,
    notes: bool = True,
) -> Callable[..., Any]:
    """Decorate a test so that it runs many times on a simulated cluster, under random faults.

    The test receives a `Simulation` as its parameter `sim`, or else as its first one. If a run
    fails, the test raises that run's exception with a timeline (see `kvctl help simulate`).
    `nodes`, `replicas`, `r`, `w`, `mode` and `linearizable` are as in `Cluster`.

    Args:
        test: The test, if the decorator is used without parentheses.
        faults: The kinds of fault to inject, out of `"lost-request"`, `"lost-reply"`,
            `"node-crash"`, `"partition"`, `"app-pause"`, `"app-crash"` and, with `redis`,
            `"outage"`, `"redis-restart"` and `"redis-failover"`. The default is all but the last
            three. Pass `[]` to vary only the timing.
        redis: Connect redis-py to a simulated Redis server, or with `"gateway"`, to the cluster's
            Redis gateway. By default, nodes then do not fail.
        network: Whether to `"deny"` real network I/O, which fails the test, or to `"allow"` it.
        separate_pids: Give each function its own `os.getpid()`.
        runs: The number of random runs. Up to half as many systematic runs follow, each with one
            fault at a write.
        seed: The seed from which all runs are derived.
        replay: A run to execute before the search, from the last line of a report.
        timeout_s: The limit on a run's simulated time, not counting injected pauses. By default,
            it is 600, and time in which the cluster is idle does not count either.
        steps_max: The limit on the requests and sleeps of one function.
        stall_s: The limit on the real time between two requests or sleeps.
        pause_s_max: The limit on each pause, which may then outlast the TTL of any key. By default,
            a pause lasts up to 12 seconds, or else outlasts a lease of up to 300.
        notes: Report the limits of the simulation that the test meets, such as those of `WAIT`.

    Raises:
        `InvalidRequestError`: An argument is invalid.
        `ConfigError`: The cluster's settings are invalid.
    """
    limits = Limits(timeout_s, steps_max, stall_s)
    _check_range(runs=runs, pause_s_max=pause_s_max, **limits._asdict())
    prefixes = [linearizable] if isinstance(linearizable, str) else linearizable
    default_prefixes = [""] if redis else []  # The empty prefix makes every key linearizable.
    options = UpOptions(nodes, replicas, r, w, mode, linearizable=prefixes or default_prefixes)
    config = _cluster_config(options)
    kinds = parse_kinds(faults, len(config.names), has_redis=bool(redis))
    pinned = None if replay is None else parse_schedule(replay, config.names)
    possible = {*kinds, *(fault.kind for fault in (pinned.faults if pinned else ()))}
    has_node_faults = not possible.isdisjoint(NODE_FAULTS)

    def search_on(test: Callable[[Simulation], object], name: str, gateway_reason: str) -> None:
        check_server_faults(possible, has_redis=bool(redis), gateway_reason=gateway_reason)
        with (
            simulated_redis(gateway_reason, possible) if redis else nullcontext() as serve_redis,
            _patched(network, stall_s, bool(redis)) as hooks,
        ):
            budget = {"runs": runs, "seed": seed, **overrides.get({})}
            cluster = None if redis and not gateway_reason else config
            searcher = Search(
                test, cluster, limits, *hooks, serve_redis, separate_pids, pause_s_max
            )
            with searcher.publishing_notes(name) if notes else nullcontext():
                searcher.explore(kinds, pinned, **budget)

    def search(test: Callable[[Simulation], object], name: str) -> None:
        if current_actor.get() is not None:
            raise SimulationError("a simulated test cannot call another one")
        try:
            return search_on(test, name, _gateway_reason(redis, prefixes, has_node_faults))
        except ClusterNeededError as needed:
            reason = needed.message
        return search_on(test, name, reason)

    decorate = partial(wrap_test, search=search, has_redis=bool(redis))
    return decorate if test is None else decorate(test)


@contextmanager
def _patched(
    network: NetworkPolicy, stall_s: float, has_redis: bool
) -> Iterator[tuple[Callable[[], None], Callable[[], None], Callable[[str], None], EarlierThreads]]:
    """Patch the process. Yield the fields of `Search` from `collect_garbage` on."""
    earlier_threads = EarlierThreads(network, stall_s)
    with (
        simulated_stdlib(),
        guard_network(network, has_redis=has_redis),
        failing_subtests(),
        simulated_clocks() as reset_clocks,
        simulated_asgi(),
        simulated_threads(),
        earlier_threads.guarding(),
        simulated_signals(),
        simulated_process_ids(),
        output_marker() as mark_output,
        manual_collections() as collect_garbage,
    ):
        yield collect_garbage, reset_clocks, mark_output, earlier_threads


def _gateway_reason(redis: bool | str, linearizable: Sequence[str], has_node_faults: bool) -> str:
    """Return why a test cannot use the complete Redis server, or "" if it can."""
    if redis == "gateway" or linearizable:
        return "the test sets " + ("`linearizable`" if linearizable else '`redis="gateway"`')
    if has_node_faults:
        return "the test has node faults"
    return fakeredis_problem() if redis else ""


def _check_range(**arguments: float | None) -> None:
    for name, value in arguments.items():
        if value is not None and not 0 < value <= 10**9:
            raise InvalidRequestError(
                f"`{name}` must be positive and at most 1e9, not {value}",
                hint=_NO_PAUSES_HINT if name == "pause_s_max" else "",
            )


def _cluster_config(options: UpOptions) -> ClusterConfig:
    config, _ = new_config("simulated", options)
    # A cluster with few token ranges starts and repairs faster.
    return replace(config, cluster_id="simulated", partitions=2 << len(config.nodes).bit_length())
