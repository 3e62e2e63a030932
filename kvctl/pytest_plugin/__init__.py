"""A pytest plugin: clusters as fixtures, and checks of them.

    def test_a_write_survives_the_loss_of_a_node(kvctl_cluster):
        client = kvctl_cluster.client()
        client.put("k", b"v")
        kvctl_cluster.kill("n1")
        assert client.get("k").value == b"v"

    def test_many_small_things(kvctl_client):        # one cluster for all tests, as new each time
        kvctl_client.put("k", b"v")

    def test_no_addition_is_lost(kvctl_check):
        kvctl_check("set", faults="kill,partition", time="20s")

`factories` makes fixtures like `kvctl_proc` and `kvctl_client` with other options, `checks` carries
out what `kvctl_check` is asked for. When a test fails, `failure_report` adds what the nodes told,
the faults, and what the clients asked last.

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
from kvctl.pytest_plugin.factories import OPTIONS, RUNNING, SHARED, SharedClusters

if TYPE_CHECKING:
    from pathlib import Path

    from kvctl.cluster.cluster import Cluster
    from kvctl.experiments.check.verdict import Verdict

kvctl_proc = factories.kvctl_proc()
kvctl_client = factories.kvctl_client("kvctl_proc")


def pytest_addoption(parser: pytest.Parser) -> None:
    """The options of the shared cluster."""
    group = parser.getgroup("kvctl")
    for name, (_, help) in OPTIONS.items():
        group.addoption(f"--kvctl-{name}", metavar=name.upper(), help=help)
        parser.addini(f"kvctl_{name}", help)


def pytest_configure(config: pytest.Config) -> None:
    """Nothing runs yet."""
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
def kvctl_check(tmp_path: Path, request: pytest.FixtureRequest) -> Callable[..., Verdict]:
    """Return a function that runs `kvctl check`, such as `kvctl_check("set", time="20s")`.

    `faults` and `demand` accept the same values as `--faults` and `--demand`. Pass a running
    `kvctl.Cluster` as `cluster`, or omit it to use a temporary cluster. Other keyword arguments set
    fields of `kvctl.experiments.check.run.plan.Plan`.

    If the verdict is not valid, the test fails with a summary of it. The run's files are saved
    under `tmp_path`, and their directory is recorded as a test property in JUnit reports.
    """
    from kvctl.pytest_plugin.checks import checking  # noqa: PLC0415 - loads all of `kvctl check`

    return checking(tmp_path, request.node.user_properties)
