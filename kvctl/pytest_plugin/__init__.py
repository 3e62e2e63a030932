"""A pytest plugin: clusters as fixtures, and checks of them.

    def test_a_write_survives_the_loss_of_a_node(kvctl_cluster):
        client = kvctl_cluster.client()
        client.put("k", b"v")
        kvctl_cluster.kill("n1")
        assert client.get("k").value == b"v"

    def test_many_small_things(kvctl_client):        # one cluster for all tests, as new each time
        kvctl_client.put("k", b"v")

    def test_my_application(kvctl_env):              # the environment points at the test cluster
        kvctl.connect().put("k", b"v")

    def test_no_addition_is_lost(kvctl_check):
        kvctl_check("set", faults="kill,partition", time="20s")

`factories` makes fixtures like `kvctl_proc` and `kvctl_client` with other options, `checks` carries
out what `kvctl_check` is asked for. When a test fails, `failure_report` adds what the nodes told,
the faults, and what the clients asked last. `environment` implements `kvctl_env`.

pytest loads every installed plugin in every project, so nothing else of kvctl is imported until a
fixture is used.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

import kvctl
from kvctl.pytest_plugin import factories
from kvctl.pytest_plugin.factories import CLUSTER_FIXTURES, OPTIONS, RUNNING, SHARED, SharedClusters

if TYPE_CHECKING:
    from pathlib import Path

    from kvctl.api import Cluster
    from kvctl.check.verdict import Verdict

kvctl_proc = factories.kvctl_proc()
kvctl_client = factories.kvctl_client("kvctl_proc")

_ENV_CLUSTER = pytest.StashKey["Cluster"]()
"""The cluster that `kvctl_env` points at, for the report of a failed test."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """The options of the shared cluster."""
    group = parser.getgroup("kvctl")
    for name, (_, help) in OPTIONS.items():
        group.addoption(f"--kvctl-{name}", metavar=name.upper(), help=help)
        parser.addini(f"kvctl_{name}", help)
    parser.addini(
        "kvctl_env",
        "Apply the kvctl_env fixture to every test that uses a test cluster.",
        type="bool",
        default=False,
    )


def pytest_configure(config: pytest.Config) -> None:
    """Validate the ini file and initialize the plugin's state, without starting a cluster."""
    try:
        config.getini("kvctl_env")
    except (TypeError, ValueError, pytest.UsageError) as error:
        raise pytest.UsageError(f"kvctl_env must be true or false: {error}") from error
    config.stash[RUNNING] = {}
    config.stash[SHARED] = SharedClusters(config.stash[RUNNING])


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Before the fixtures of a test: its shared clusters are whole and empty."""
    item.config.stash[SHARED].begin_test(getattr(item, "fixturenames", ()))


def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
) -> None:
    """A fixture may change the clusters of those that it uses."""
    request.config.stash[SHARED].begin_fixture(request, fixturedef.argnames)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Tell of the clusters that a failed test used."""
    report = yield
    if report.failed and call.when == "call":
        running = item.config.stash[RUNNING]
        values = getattr(item, "funcargs", {})
        used: dict[Cluster, str] = {}
        # The name that stays is the first: that of the cluster's own fixture, if the test has it.
        for name in reversed(getattr(item, "fixturenames", ())):
            clusters = running.get(name, ())
            own = [one for one in clusters if one is values.get(name)]  # others are called alike
            used.update(dict.fromkeys(own or clusters, name))
        if _ENV_CLUSTER in item.stash:
            used.setdefault(item.stash[_ENV_CLUSTER], "kvctl_env")
        for cluster, name in used.items():
            from kvctl.pytest_plugin.failure_report import report_sections  # noqa: PLC0415 - after a failure

            report.sections += report_sections(name, cluster, since_ms=int(call.start * 1000))
    return report


@pytest.fixture
def kvctl_cluster_factory(request: pytest.FixtureRequest) -> Iterator[Callable[..., Cluster]]:
    """Return a function that starts a cluster, such as `factory(nodes=5, mode="strict")`.

    The function takes the same arguments as `kvctl.Cluster` and returns once the cluster is ready.
    Every cluster it starts is removed after the test.
    """
    started: list[Cluster] = []
    request.config.stash[RUNNING]["kvctl_cluster_factory"] = started
    with ExitStack() as running:

        def start(*args: Any, **options: Any) -> Cluster:
            started.append(running.enter_context(kvctl.Cluster(*args, **options)))
            return started[-1]

        yield start
    started.clear()


@pytest.fixture
def kvctl_cluster(kvctl_cluster_factory: Callable[..., Cluster]) -> Cluster:
    """Start a dedicated three-node cluster for this test."""
    return kvctl_cluster_factory(nodes=3)


@pytest.fixture
def kvctl_env(request: pytest.FixtureRequest) -> Iterator[dict[str, str]]:
    """Point KVCTL_HOME, KVCTL_CLUSTER and REDIS_URL at the test cluster, and return them.

    For the duration of the test, `kvctl.connect()`, `kvctl` subprocesses and Redis clients that
    read REDIS_URL reach the cluster that the test uses (by default, the shared cluster).
    """
    from kvctl.pytest_plugin.environment import export  # noqa: PLC0415 - loads the cluster code

    cluster: Cluster = request.getfixturevalue(_cluster_fixture(request) or "kvctl_proc")
    request.node.stash[_ENV_CLUSTER] = cluster
    with export(cluster, request.session) as variables:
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

    `faults` and `demand` accept the same values as `--faults` and `--demand`. Pass a running
    `kvctl.Cluster` as `cluster`, or omit it to use a temporary cluster. Other keyword arguments set
    fields of `kvctl.harness.options.Plan`.

    If the verdict is not valid, the test fails with a summary of it. The run's files are saved
    under `tmp_path`, and their directory is recorded as a test property in JUnit reports.
    """
    from kvctl.pytest_plugin.checks import checking  # noqa: PLC0415 - loads all of `kvctl check`

    return checking(tmp_path, request.node.user_properties)
