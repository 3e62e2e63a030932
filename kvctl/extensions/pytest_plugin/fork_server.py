"""The environment of the workers that `multiprocessing` starts through its fork server.

The server outlives the test that started it, and its workers inherit its environment. They would
use that test's cluster and gateways, or the everyday ones. Instead, each new worker gets the
current environment of its parent, as it does with the other start methods.
"""

import os
from functools import cache
from multiprocessing import spawn
from typing import Any

_REPLACE_ENVIRONMENT = "import os; os.environ.clear(); os.environ.update(variables)"


class _CurrentEnvironment:
    """An object that carries this process's environment into the process that unpickles it."""

    def __reduce__(self) -> tuple[Any, ...]:
        # The worker has no `sys.path` of its own yet, so this cannot refer to a module of kvctl.
        return exec, (_REPLACE_ENVIRONMENT, {"variables": dict(os.environ)})


@cache
def pass_environment_to_workers() -> None:
    """Add the environment to the data that a worker reads before it imports the project's code.

    The change is permanent, because a later test without a cluster may use the same server.
    """
    original = spawn.get_preparation_data

    def get_preparation_data(name: str) -> dict[str, Any]:
        return original(name) | {"kvctl_environment": _CurrentEnvironment()}

    spawn.get_preparation_data = get_preparation_data
