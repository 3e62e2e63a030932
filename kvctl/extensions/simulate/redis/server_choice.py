"""The choice between the two simulated Redis servers, and the packages that they need."""

import re
from collections.abc import Callable, Iterator, Set
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from importlib import import_module
from importlib.util import find_spec

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.adapters.versions import installed_version, private_api
from kvctl.extensions.simulate.faults.kinds import NODE_FAULTS, Kind
from kvctl.extensions.simulate.redis.backend import Server
from kvctl.extensions.simulate.redis.client_patches import SimulatedRedis
from kvctl.extensions.simulate.redis.gateway_server import GatewayServer
from kvctl.extensions.simulate.runs.run import Run
from kvctl.text.install_hints import extra_hint, install_hint

__tracebackhide__ = True

ServeRedis = Callable[[Run], AbstractContextManager[object]]
FAKEREDIS_VERSION = "2.42"
"""The supported series, because `fakeredis_server` uses private names. It matches the extra."""
CLIENT_MAJOR_VERSION_MIN = 5


def fakeredis_problem() -> str:
    """Return why fakeredis cannot be used, or "" if it can."""
    if find_spec("fakeredis") is None:
        return "fakeredis is not installed"
    if not (version := installed_version("fakeredis")).startswith(f"{FAKEREDIS_VERSION}."):
        return f"fakeredis {version} is installed instead of {FAKEREDIS_VERSION}"
    return ""


def _client_libraries() -> list[str]:
    """Return the names of the installed clients. Raises `SimulationError`."""
    names = [name for name in ("redis", "valkey") if find_spec(name)]
    if not names:
        raise SimulationError("`redis=True` requires redis-py", hint=install_hint("redis"))
    for name in names:
        version = import_module(name).__version__
        if int(re.split(r"\D", version)[0]) < CLIENT_MAJOR_VERSION_MIN:
            raise SimulationError(
                f"`redis=True` requires {name}-py {CLIENT_MAJOR_VERSION_MIN}.0 or later, "
                f"but {version} is installed",
                hint=install_hint(f"{name}>={CLIENT_MAJOR_VERSION_MIN}"),
            )
    return names


@contextmanager
def simulated_redis(gateway_reason: str, faults: Set[Kind]) -> Iterator[ServeRedis]:
    """Patch the clients. The server is the gateway if there is a reason, and else fakeredis."""
    create: Callable[[Run], Server]
    with ExitStack() as stack:
        patches = stack.enter_context(SimulatedRedis(_client_libraries()))
        if gateway_reason:
            server = "kvctl's Redis gateway, whose keys are by default linearizable strings"
            hint = f"this test runs on {server}, because {gateway_reason}; " + (
                f"{extra_hint('simulate')} to get the complete server"
                if gateway_reason == fakeredis_problem()
                else "see `kvctl help simulate-reference` for how to use the complete server"
            )
            has_node_faults = not faults.isdisjoint(NODE_FAULTS)
            create = partial(GatewayServer, hint=hint, has_node_faults=has_node_faults)
        else:
            with private_api("fakeredis"):
                from kvctl.extensions.simulate.redis import fakeredis_server  # noqa: PLC0415 - optional

                stack.enter_context(fakeredis_server.ordered_sets())
            has_replica = Kind.REDIS_FAILOVER in faults
            create = partial(fakeredis_server.FakeredisServer, has_replica=has_replica)
        yield lambda run: patches.serve(create(run))
