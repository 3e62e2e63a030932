"""The plugin's hooks and fixtures."""

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, Any, cast

import pytest

import kvctl
from kvctl.extensions.pytest_plugin import factories, options
from kvctl.extensions.pytest_plugin.factories import (
    CLUSTER_FIXTURES,
    NAMED_CLUSTERS,
    RUNNING,
    SHARED,
    USES,
)
from kvctl.extensions.pytest_plugin.fixture_uses import FixtureUses
from kvctl.extensions.pytest_plugin.selection import fixture_cluster
from kvctl.extensions.pytest_plugin.shared_clusters import SharedClusters
from kvctl.extensions.pytest_plugin.simulation_report import SimulationReport
from kvctl.extensions.pytest_plugin.simulation_setup import SimulationSetup

if TYPE_CHECKING:
    from pathlib import Path

    from kvctl.api import Cluster
    from kvctl.extensions.check.verdict import Verdict

kvctl_proc = factories.kvctl_proc()
kvctl_client = factories.kvctl_client("kvctl_proc")
kvctl_async_client = factories.kvctl_async_client("kvctl_proc")


def pytest_configure(config: pytest.Config) -> None:
    """Validate the options and initialize the plugin's state, without starting a cluster."""
    options.load(config)
    if given := options.given(config, "runs", "seed"):
        from kvctl.extensions.simulate.search.decorator import overrides  # noqa: PLC0415 - loads the simulator

        token = overrides.set(given)
        config.add_cleanup(lambda: overrides.reset(token))
    config.pluginmanager.register(SimulationReport())
    config.pluginmanager.register(SimulationSetup())
    config.stash[RUNNING] = {}
    config.stash[SHARED] = SharedClusters(config.stash[RUNNING])
    config.stash[USES] = FixtureUses(config.stash[SHARED])


def pytest_collection_finish(session: pytest.Session) -> None:
    """Also treat any cluster that the project has selected at import time as the everyday one."""
    session.config.stash[USES].selection.note_everyday()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, object, object]:
    """Provide the test's cluster before its other fixtures, which may connect to it.

    A named cluster, or a project's replacement for a cluster fixture, starts in pytest's usual
    order, because an earlier fixture may set `KVCTL_HOME`. If it started first, it could open the
    user's own cluster of that name, which the reset would erase. Until it has started, calls that
    would reach the everyday home fail.
    """
    uses = item.config.stash[USES]
    uses.begin_test()
    if not isinstance(item, pytest.Function):
        return (yield)
    name = _declared_cluster_fixture(item)
    if name or {"kvctl_cluster_factory", "kvctl_env"}.intersection(item.fixturenames):
        uses.selection.guard()
    if not name or (definition := _builtin_definition(item, name)) is None:
        return (yield)
    if cluster_name := NAMED_CLUSTERS.get(definition):
        uses.selection.select_name(cluster_name)
        return (yield)
    declared = item.fixturenames
    item.fixturenames = [name, *declared]  # pytest sets them up in this order.
    try:
        return (yield)
    finally:
        item.fixturenames = declared


@pytest.hookimpl(specname="pytest_runtest_setup")
def pytest_runtest_setup_resets(item: pytest.Item) -> None:
    """Reset the shared clusters that the test declares, unless a mark has skipped the test."""
    item.config.stash[SHARED].begin_test(getattr(item, "fixturenames", ()))


def pytest_runtest_call(item: pytest.Item) -> None:
    """Record that the test's fixtures are set up, and that its body begins."""
    item.config.stash[SHARED].is_in_body = True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, object, object]:
    """Stop applying `kvctl_env` on demand, and deselect the cluster after the last teardown."""
    uses = item.config.stash[USES]
    uses.on_use = None
    try:
        return (yield)
    finally:
        uses.selection.end_test()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Record that a fixture may modify the shared clusters, or that it provides a cluster."""
    shared, uses = request.config.stash[SHARED], request.config.stash[USES]
    shared.begin_fixture(request, fixturedef.argnames)
    with uses.setting_up(fixturedef, request), uses.selection.setting_up(request):
        value = yield
    shared.end_fixture(request)
    is_provider = _cluster_fixture_of(fixturedef) == fixturedef.argname
    # `--setup-plan` provides no value, and a project may override the fixture with a mock.
    if is_provider and issubclass(type(value), kvctl.Cluster):
        uses.provide(fixturedef, request, cast("Cluster", value))
    return value


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the state of the clusters that a failed test used to its report."""
    report = yield
    if report.failed and call.when == "call":
        running, uses = item.config.stash[RUNNING], item.config.stash[USES]
        values = getattr(item, "funcargs", {})
        used: dict[Cluster, str] = {}
        # Iterate in reverse so that the first name wins. That is the cluster's own fixture, if the
        # test uses it.
        for name in reversed(getattr(item, "fixturenames", ())):
            clusters = running.get(name, ())
            own = [
                candidate for candidate in clusters if candidate is values.get(name)
            ]  # Fixtures in other modules can have the same name.
            used.update(dict.fromkeys(own or clusters, name))
        default = "kvctl_env" if "kvctl_env" in values else ""
        for cluster, name in uses.clusters.items():
            used.setdefault(cluster, default or name)
        for cluster, name in used.items():
            from kvctl.extensions.pytest_plugin.failure_report import report_sections  # noqa: PLC0415 - loads the cluster code

            report.sections += report_sections(
                name,
                cluster,
                since_ms=int(call.start * 1000),
                obtained_s=uses.obtained_s.get(cluster, 0),
            )
    return report


@pytest.fixture
def kvctl_cluster_factory(request: pytest.FixtureRequest) -> "Iterator[Callable[..., Cluster]]":
    """Return a function that starts a cluster, such as `factory(nodes=5, mode="strict")`.

    The function creates a `kvctl.Cluster` from its arguments, calls `start_all` and returns the
    cluster. Temporary clusters are removed after the test.
    """
    started: list[Cluster] = []
    request.config.stash[RUNNING]["kvctl_cluster_factory"] = started
    with ExitStack() as running:

        def start(*args: Any, **arguments: Any) -> "Cluster":
            arguments = options.with_common_options(request.config, arguments)
            started.append(running.enter_context(fixture_cluster(*args, **arguments)))
            request.config.stash[USES].selection.select(started[-1])
            return started[-1]

        yield start
    started.clear()


@pytest.fixture
def kvctl_cluster(kvctl_cluster_factory: "Callable[..., Cluster]") -> "Cluster":
    """Start a dedicated three-node `kvctl.Cluster` for this test, and remove it afterward."""
    return kvctl_cluster_factory(nodes=3)


@pytest.fixture
def kvctl_env(request: pytest.FixtureRequest) -> Iterator[dict[str, str]]:
    """Point KVCTL_HOME, KVCTL_CLUSTER and REDIS_URL at the test cluster, and return them as a dict.

    The fixture starts the Redis gateway if necessary. With the `http` extra, it also starts the
    HTTP gateway and sets KVCTL_HTTP_URL and KVCTL_HTTP_TOKEN. The variables are restored after the
    test. By default, they point at the shared cluster (see `kvctl help testing`).
    """
    from kvctl.extensions.pytest_plugin.environment import export  # noqa: PLC0415 - loads the cluster code

    config, uses = request.config, request.config.stash[USES]
    uses.on_use = None
    name = _declared_cluster_fixture(request.node)
    if name is None and uses.clusters:
        cluster = next(iter(uses.clusters))
    else:
        cluster = request.getfixturevalue(name or "kvctl_proc")
    transactions = options.given(config, "transactions").get("transactions", "reject")
    scripts = options.is_on(config, "scripts")
    with export(cluster, request.session, transactions, scripts=scripts) as variables:
        config.stash[SHARED].keep_gateways(cluster)
        yield variables


@pytest.fixture(autouse=True)
def _kvctl_env_first(request: pytest.FixtureRequest) -> None:
    """Apply `kvctl_env` before the test's other fixtures, which may connect to the cluster.

    If the test declares no cluster, the `env` option takes effect when it first obtains one.
    """
    uses, is_automatic = request.config.stash[USES], options.is_on(request.config, "env")
    if not is_automatic and "kvctl_env" not in request.fixturenames:
        return
    name = _declared_cluster_fixture(request.node)
    if name not in (None, "kvctl_cluster"):
        request.config.stash[SHARED].prepare(request.getfixturevalue(name))
    if name or uses.clusters or "kvctl_env" in request.fixturenames:
        request.getfixturevalue("kvctl_env")
    else:
        uses.on_use = partial(request.getfixturevalue, "kvctl_env")


def _declared_cluster_fixture(item: pytest.Item) -> str | None:
    """Return the name of the first cluster fixture that the test declares, if any."""
    # pytest has no public way to look up a fixture's definition before the fixture is set up.
    info = getattr(item, "_fixtureinfo", None)
    if info is None:
        return None
    for name in info.names_closure:
        for definition in reversed(info.name2fixturedefs.get(name, ())):
            if provider := _cluster_fixture_of(definition):
                return provider
    return None


def _builtin_definition(item: pytest.Item, fixture: str) -> Callable[..., object] | None:
    """Return kvctl's function for a cluster fixture, or None if the project has replaced it."""
    # A client fixture does not declare its cluster fixture, so the test's definitions may lack it.
    for definition in reversed(item.session._fixturemanager.getfixturedefs(fixture, item) or ()):
        function: Callable[..., object] = definition.func
        if function in CLUSTER_FIXTURES or function.__module__ == __name__:
            return function
        if fixture not in definition.argnames:  # Otherwise, it extends the previous definition.
            break
    return None


def _cluster_fixture_of(fixture: pytest.FixtureDef[Any]) -> str | None:
    """Return the name of the fixture whose value is the cluster of a cluster or client fixture."""
    if fixture.argname in ("kvctl_proc", "kvctl_cluster"):
        return fixture.argname
    if fixture.func in CLUSTER_FIXTURES:
        return CLUSTER_FIXTURES[fixture.func] or fixture.argname
    return None


@pytest.fixture
def kvctl_check(tmp_path: "Path", request: pytest.FixtureRequest) -> "Callable[..., Verdict]":
    """Return a function that runs `kvctl check`, such as `kvctl_check("set", time="20s")`.

    The function returns the `Verdict`. If the verdict is not valid, it fails the test with a
    summary instead. The run's files are saved under `tmp_path`, and their directory is recorded as
    a test property in JUnit reports.

    `workload`, `faults`, `time`, `seed`, `demand`, `linearizable` and the errors are as in
    `Cluster.check`, except that `faults` defaults to `"kill,partition"`.

    Args:
        cluster: A running `kvctl.Cluster` to check. The default is a temporary cluster.
        **options: Other fields of the run's plan; see `kvctl.extensions.check_runner.options`.
    """
    from kvctl.extensions.pytest_plugin.checks import make_check_function  # noqa: PLC0415 - loads all of `kvctl check`

    return make_check_function(tmp_path, request.node.user_properties)
