"""The only user of a healed cluster, whose requests use every replica and must succeed."""

import random
from collections.abc import Callable
from itertools import count
from typing import TYPE_CHECKING, Any

from kvctl.client import GetResult, PutResult
from kvctl_node.errors import StoreError
from tests.simulation.world.session import Session
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

TIMEOUT_S = 2.0
READ_ATTEMPTS = 5


class SoleUser(Session):
    """A session that sends each request through a random member, unless `via` is given."""

    def __init__(self, world: Simulation, rng: random.Random) -> None:
        super().__init__(world, "user", timeout_s=TIMEOUT_S)
        self._rng = rng
        self.values = (b"final%d" % number for number in count(1))

    def get(self, key: bytes) -> GetResult:
        """Read a key. Retry, since early attempts may find and repair corrupt records."""
        return self._succeed(self.client.get, key, attempts=READ_ATTEMPTS, r="all")

    def put(self, key: bytes, **options: Any) -> PutResult:
        """Write a new value."""
        return self._succeed(self.client.put, key, next(self.values), w="all", **options)

    def delete(self, key: bytes, **options: Any) -> PutResult:
        return self._succeed(self.client.delete, key, w="all", **options)

    def _succeed(
        self, send: Callable[..., Any], key: bytes, *value: bytes, attempts: int = 1, **options: Any
    ) -> Any:
        for _ in range(attempts):
            via = self._rng.choice(self._world.members())
            try:
                return send(key, *value, **{"via": via, **options})
            except StoreError as error:
                failure = error
            finally:
                self.report()
            self._world.run_for(1.0)
        raise Violation(17, key, f"a {send.__name__} failed on a healed cluster: {failure!r}")
