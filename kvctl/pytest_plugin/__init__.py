"""A pytest plugin that provides clusters, clients and consistency checks as fixtures.

    def test_a_write_survives_the_loss_of_a_node(kvctl_cluster):
        client = kvctl_cluster.client()
        client.put("k", b"v")
        kvctl_cluster.kill("n1")
        assert client.get("k").value == b"v"

    def test_put(kvctl_client):                      # a shared cluster, reset before each test
        kvctl_client.put("k", b"v")

    def test_my_application(kvctl_env):              # the environment points at the test cluster
        kvctl.connect().put("k", b"v")

    def test_no_addition_is_lost(kvctl_check):
        kvctl_check("set", faults="kill,partition", time="20s")

* `factories`: creates fixtures like `kvctl_proc` and `kvctl_client` with custom options.
* `shared_clusters`: resets the shared clusters between tests.
* `baseline`: the members, settings and gateways that a reset restores.
* `cassandra_options`: the version, settings and schema of Cassandra test clusters.
* `checks`: implements `kvctl_check`.
* `environment`: implements `kvctl_env`.
* `failure_report`: adds events, faults and recent requests to the report of a failed test.

pytest loads every installed plugin in every project, so the rest of kvctl is not imported until a
fixture is used.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

import kvctl
from kvctl.pytest_plugin import cassandra_options, factories
from kvctl.pytest_plugin.factories import CLUSTER_FIXTURES, OPTIONS, RUNNING, SHARED
from kvctl.pytest_plugin.shared_clusters import SharedClusters

if TYPE_CHECKING:
    from pathlib import Path

    from kvctl.api import Cluster
    from kvctl.check.verdict import Verdict
    from kvctl.gateway.settings import TransactionMode

kvctl_proc = factories.kvctl_proc()
kvctl_client = factories.kvctl_client("kvctl_proc")
kvctl_async_client = factories.kvctl_async_client("kvctl_proc")

_ENV_CLUSTER = pytest.StashKey["Cluster"]()
"""The cluster that `kvctl_env` points at, for the report of a failed test."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the plugin's command-line and ini options."""
    group = parser.getgroup("kvctl")
    for name, (_, help) in OPTIONS.items():
        group.addoption(f"--kvctl-{name}", metavar=name.upper(), help=help)
        parser.addini(f"kvctl_{name}", help)
    help = "Time to wait for a test cluster to start or recover, such as 90s or 2m (default: 30s)."
    group.addoption("--kvctl-start-timeout", metavar="DURATION", help=help)
    parser.addini("kvctl_start_timeout", help)
    help = "Prefix of the linearizable keys in all test clusters. '' matches every key."
    group.addoption(
        "--kvctl-linearizable", metavar="PREFIX", action="append", help=f"{help} Repeatable."
    )
    parser.addini("kvctl_linearizable", f"{help} Separate several with spaces.", type="args")
    help = "How kvctl_env handles a MULTI/EXEC that cannot be atomic: reject (default) or batch."
    group.addoption("--kvctl-transactions", metavar="MODE", help=help)
    parser.addini("kvctl_transactions", help)
    help = "Enable Lua scripts in the Redis gateway of kvctl_env. REDIS_URL then has a password."
    group.addoption("--kvctl-scripts", action="store_true", help=help)
    parser.addini("kvctl_scripts", help, type="bool", default=False)
    parser.addini(
        "kvctl_env",
        "Apply the kvctl_env fixture to every test that uses a test cluster.",
        type="bool",
        default=False,
    )
    help = "Number of runs of every @kvctl.simulate test, instead of its own."
    group.addoption("--kvctl-runs", metavar="COUNT", type=int, help=help)
    help = "Seed of every @kvctl.simulate test, instead of its own."
    group.addoption("--kvctl-seed", metavar="SEED", type=int, help=help)
    cassandra_options.add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    """Validate the ini file and initialize the plugin's state, without starting a cluster."""
    for name in ("kvctl_env", "kvctl_scripts"):
        try:
            config.getini(name)
        except (TypeError, ValueError, pytest.UsageError) as error:
            raise pytest.UsageError(f"{name} must be true or false: {error}") from error
    try:
        config.getini("kvctl_linearizable")
    except (TypeError, ValueError, pytest.UsageError) as error:
        message = f"kvctl_linearizable must be a list of key prefixes: {error}"
        raise pytest.UsageError(message) from error
    try:
        factories.configured_start_timeout(config)
    except TypeError as error:  # A native TOML table requires a string.
        raise pytest.UsageError(f'kvctl_start_timeout must be like "90s": {error}') from error
    _configured_transactions(config)
    _configure_simulations(config)
    config.stash[RUNNING] = {}
    config.stash[SHARED] = SharedClusters(config.stash[RUNNING])


def _configure_simulations(config: pytest.Config) -> None:
    options = {name: config.getoption(f"kvctl_{name}") for name in ("runs", "seed")}
    given = {name: value for name, value in options.items() if value is not None}
    if given.get("runs", 1) < 1:
        raise pytest.UsageError(f"--kvctl-runs must be a positive integer, not {given['runs']}")
    if given:
        from kvctl.sim.explore.search import overrides  # noqa: PLC0415 - loads the simulator

        token = overrides.set(given)
        config.add_cleanup(lambda: overrides.reset(token))


def _configured_transactions(config: pytest.Config) -> TransactionMode:
    """Return the Redis gateway's transaction mode. Raises `pytest.UsageError`."""
    expected = "kvctl_transactions must be reject or batch"
    try:
        mode = config.getoption("kvctl_transactions") or config.getini("kvctl_transactions")
    except TypeError as error:  # A native TOML table requires a string.
        raise pytest.UsageError(f"{expected}: {error}") from error
    if mode not in ("", "reject", "batch"):
        raise pytest.UsageError(f"{expected}, not {mode!r}")
    return "batch" if mode == "batch" else "reject"


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Reset the test's shared clusters before any of its fixtures are set up."""
    item.config.stash[SHARED].begin_test(getattr(item, "fixturenames", ()))


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Record that a fixture may modify the shared clusters."""
    request.config.stash[SHARED].begin_fixture(request, fixturedef.argnames)
    value = yield
    request.config.stash[SHARED].end_fixture(request)
    return value


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the state of the clusters that a failed test used to its report."""
    report = yield
    if report.failed and call.when == "call":
        running = item.config.stash[RUNNING]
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
        if _ENV_CLUSTER in item.stash:
            used.setdefault(item.stash[_ENV_CLUSTER], "kvctl_env")
        for cluster, name in used.items():
            from kvctl.pytest_plugin.failure_report import report_sections  # noqa: PLC0415 - loads the cluster code

            report.sections += report_sections(name, cluster, since_ms=int(call.start * 1000))
    return report


@pytest.fixture
def kvctl_cluster_factory(request: pytest.FixtureRequest) -> Iterator[Callable[..., Cluster]]:
    """Return a function that starts a cluster, such as `factory(nodes=5, mode="strict")`.

    The function creates a `kvctl.Cluster` from its arguments, calls `start_all` and returns the
    cluster. Temporary clusters are removed after the test.
    """
    started: list[Cluster] = []
    request.config.stash[RUNNING]["kvctl_cluster_factory"] = started
    with ExitStack() as running:

        def start(*args: Any, **options: Any) -> Cluster:
            options = factories.with_common_options(request.config, options)
            started.append(running.enter_context(kvctl.Cluster(*args, **options)))
            return started[-1]

        yield start
    started.clear()


@pytest.fixture
def kvctl_cluster(kvctl_cluster_factory: Callable[..., Cluster]) -> Cluster:
    """Start a dedicated three-node `kvctl.Cluster` for this test, and remove it afterward."""
    return kvctl_cluster_factory(nodes=3)


@pytest.fixture
def kvctl_env(request: pytest.FixtureRequest) -> Iterator[dict[str, str]]:
    """Point KVCTL_HOME, KVCTL_CLUSTER and REDIS_URL at the test cluster, and return them as a dict.

    The fixture starts the Redis gateway if necessary. With the `http` extra, it also starts the
    HTTP gateway and sets KVCTL_HTTP_URL. The variables are restored after the test. By default,
    they point at the shared cluster (see `kvctl help testing`).
    """
    from kvctl.pytest_plugin.environment import export  # noqa: PLC0415 - loads the cluster code

    cluster: Cluster = request.getfixturevalue(_cluster_fixture(request) or "kvctl_proc")
    request.node.stash[_ENV_CLUSTER] = cluster
    transactions = _configured_transactions(request.config)
    scripts = request.config.getoption("kvctl_scripts") or request.config.getini("kvctl_scripts")
    with export(cluster, request.session, transactions, scripts=scripts) as variables:
        request.config.stash[SHARED].keep_gateways(cluster)
        yield variables


@pytest.fixture(autouse=True)
def _kvctl_env_first(request: pytest.FixtureRequest) -> None:
    """Apply `kvctl_env` before the test's other fixtures, which may connect to the cluster."""
    if "kvctl_env" not in request.fixturenames and not (
        request.config.getini("kvctl_env") and _cluster_fixture(request)
    ):
        return
    name = _cluster_fixture(request) or "kvctl_proc"
    if name != "kvctl_cluster":
        request.config.stash[SHARED].prepare(request.getfixturevalue(name))
    request.getfixturevalue("kvctl_env")


def _cluster_fixture(request: pytest.FixtureRequest) -> str | None:
    """Return the name of the first fixture that provides the test with a cluster, if any."""
    # pytest has no public way to look up a fixture's definition before the fixture is set up.
    info = getattr(request.node, "_fixtureinfo", None)
    definitions = info.name2fixturedefs if info else {}
    for name in request.fixturenames:
        if name in ("kvctl_proc", "kvctl_cluster"):
            return name
        for definition in reversed(definitions.get(name, ())):
            if definition.func in CLUSTER_FIXTURES:
                return CLUSTER_FIXTURES[definition.func] or name
    return None


@pytest.fixture
def kvctl_check(tmp_path: Path, request: pytest.FixtureRequest) -> Callable[..., Verdict]:
    """Return a function that runs `kvctl check`, such as `kvctl_check("set", time="20s")`.

    The function returns the `Verdict`. If the verdict is not valid, it fails the test with a
    summary instead. The run's files are saved under `tmp_path`, and their directory is recorded as
    a test property in JUnit reports.

    `workload`, `faults`, `time`, `seed`, `demand`, `linearizable` and the errors are as in
    `Cluster.check`, except that `faults` defaults to `"kill,partition"`.

    Args:
        cluster: A running `kvctl.Cluster` to check. The default is a temporary cluster.
        **options: Other fields of the run's plan, which `kvctl.harness.options` defines.
    """
    from kvctl.pytest_plugin.checks import make_check_function  # noqa: PLC0415 - loads all of `kvctl check`

    return make_check_function(tmp_path, request.node.user_properties)
