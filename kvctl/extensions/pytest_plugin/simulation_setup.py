"""The recording of what the fixtures of a simulated test write to the real Redis server."""

from collections.abc import Generator
from typing import TYPE_CHECKING, Any

import pytest

from kvctl.extensions.simulate.notes import simulates_redis

if TYPE_CHECKING:
    from kvctl.extensions.simulate.redis.setup_writes import Write


class SimulationSetup:
    """A plugin that passes those writes to the search, and leaves other tests' fixtures alone."""

    def __init__(self) -> None:
        self._tests: set[object] = set()
        self._fixture_names: set[str] = set()
        self._writes: dict[pytest.FixtureDef[Any], list[Write]] = {}
        """The writes of each fixture that has not been torn down, in the order of their setup."""

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Find the tests that simulate Redis, and their fixtures."""
        for item in session.items:
            if isinstance(item, pytest.Function) and simulates_redis(item.obj):
                self._tests.add(item)
                self._fixture_names.update(item.fixturenames)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
    ) -> Generator[None, object, object]:
        """Record a fixture's writes. An ordinary test may be the first to use a shared fixture."""
        if request.scope == "function":
            is_observed = request.node in self._tests
        else:
            is_observed = fixturedef.argname in self._fixture_names
        if not is_observed:
            return (yield)
        from kvctl.extensions.simulate.redis.setup_writes import recorded_writes  # noqa: PLC0415 - loads the simulator

        with recorded_writes() as writes:
            self._writes[fixturedef] = writes
            return (yield)

    def pytest_fixture_post_finalizer(self, fixturedef: pytest.FixtureDef[Any]) -> None:
        """Discard the writes of a fixture that has been torn down."""
        self._writes.pop(fixturedef, None)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Function) -> Generator[None, object, object]:
        """Provide the writes of a test's own fixtures while it runs."""
        if item not in self._tests:
            return (yield)
        from kvctl.extensions.simulate.redis.setup_writes import as_current_setup  # noqa: PLC0415 - loads the simulator

        own = (fixture for fixture in self._writes if fixture.argname in item.fixturenames)
        with as_current_setup([write for fixture in own for write in self._writes[fixture]]):
            return (yield)
