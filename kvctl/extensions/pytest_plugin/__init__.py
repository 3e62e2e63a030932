"""A pytest plugin that provides clusters, clients and consistency checks as fixtures.

    def test_a_write_survives_the_loss_of_a_node(kvctl_cluster):
        client = kvctl_cluster.client()
        client.put("k", b"v")
        kvctl_cluster.kill("n1")
        assert client.get("k").value == b"v"

    def test_put(kvctl_client):                      # a shared cluster, reset before each test
        kvctl.connect().put("k", b"v")               # the application reaches it too
        assert kvctl_client.get("k").found

    def test_my_application(kvctl_env):              # the environment points at its gateways
        redis.from_url(os.environ["REDIS_URL"]).set("k", "v")

    def test_no_addition_is_lost(kvctl_check):
        kvctl_check("set", faults="kill,partition", time="20s")

* `plugin`: the hooks and the fixtures.
* `old_pytest`: replaces them if pytest is too old.
* `factories`: creates fixtures like `kvctl_proc` and `kvctl_client` with custom options.
* `shared_clusters`: resets the shared clusters between tests.
* `baseline`: the members, settings and gateways that a reset restores.
* `fixture_uses`: detects which clusters a test obtains.
* `selection`: points `kvctl.connect()` and child commands at the first of them, and at no other.
* `guard`: keeps the test's other calls away from the everyday home.
* `fork_server`: gives each worker of `multiprocessing` the current environment.
* `options`: the command-line options and configuration settings.
* `assert_rewriting`: keeps pytest from recompiling kvctl's modules.
* `checks`: implements `kvctl_check`.
* `environment`: implements `kvctl_env`.
* `failure_report`: adds requests, gateway errors, faults and events to a failed test's report.
* `simulation_report`: shows the coverage of `kvctl.simulate`, and shortens its captured output.
* `simulation_setup`: records what the fixtures of a simulated test write to the real Redis server.

pytest loads every installed plugin in every project, so the rest of kvctl is not imported until a
fixture is used.
"""

import pytest

from kvctl.extensions.pytest_plugin import assert_rewriting, old_pytest, options  # noqa: F401


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Register the options, and the rest of the plugin if this version of pytest can load it."""
    options.register(parser)
    if old_pytest.is_running():
        pluginmanager.register(old_pytest)
    else:
        from kvctl.extensions.pytest_plugin import plugin  # noqa: PLC0415 - needs a recent pytest

        pluginmanager.register(plugin)
