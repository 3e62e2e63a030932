"""The entry point of kvctl's background processes: scheduled actions and sidecars.

    python -m kvctl.deferred --directory DIR --nonce HEX --due-ms T [ROLE]

By default, the process waits until the given time and runs the action that
`kvctl.cluster.lifecycle.scheduled_actions` scheduled. It exits early if the cluster directory is
deleted. A flag selects another role:

* `--see-members-through`: finalize a membership change that no command is waiting for.
* `--autoscale`: run one of the two processes of `kvctl.extensions.autoscaler`.
* `--gateway`: run the Redis gateway, `kvctl.extensions.gateways.redis`.
* `--http-gateway`: run the HTTP gateway, `kvctl.extensions.gateways.http`.

The module name and flags must not change, because running processes are found by their command
line, even across an upgrade. A scheduled action imports its code before it
waits: the installed files may belong to another release by the time that it runs.
"""

import argparse
import math
import sys
from pathlib import Path

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.lifecycle.up_down import run_scheduled_action
from kvctl.cluster.membership.manager import Members
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.base import EngineOptions
from kvctl.engine.caller import Caller
from kvctl.paths import ClusterDirectory
from kvctl.processes.supervisor import sleep_until
from kvctl_node.errors import StoreError

_LOCK_WAIT_S = 300.0
_REBALANCE_TIMEOUT_S = 24 * 3600.0


def main(arguments: list[str] | None = None) -> int:
    """Wait until the due time, run the selected role, and return the exit code."""
    parser = argparse.ArgumentParser(prog="kvctl.deferred")
    parser.add_argument("--directory", type=Path, required=True)
    parser.add_argument("--nonce", required=True)
    parser.add_argument("--due-ms", type=int, required=True)
    parser.add_argument("--see-members-through", action="store_true")
    parser.add_argument("--autoscale", choices=("watcher", "worker"))
    parser.add_argument("--gateway", choices=("redis",))
    parser.add_argument("--http-gateway", choices=("http",))
    options = parser.parse_args(arguments)
    directory = ClusterDirectory(options.directory)
    if not sleep_until(options.due_ms, directory):
        return 0
    caller = Caller("kvctl background task", _LOCK_WAIT_S)
    try:
        if options.autoscale:
            from kvctl.extensions.autoscaler.daemon import run_autoscaler  # noqa: PLC0415 - an extension

            caller = caller._replace(command="the autoscaler")
            selected = EngineOptions(directory.name, caller=caller, home=directory.home)
            run_autoscaler(options.autoscale, BuiltinEngine(selected))
        elif options.gateway:
            from kvctl.extensions.gateways.redis.server import run_gateway  # noqa: PLC0415 - an extension

            run_gateway(directory)
        elif options.http_gateway:
            from kvctl.extensions.gateways.http.server import run_http_gateway  # noqa: PLC0415 - needs aiohttp

            run_http_gateway(directory)
        elif options.see_members_through:
            Members(directory, caller).wait_and_finalize(timeout_s=_REBALANCE_TIMEOUT_S)
        else:
            run_scheduled_action(directory, caller, options.nonce)
    except StoreError as error:
        print(error.message, file=sys.stderr)  # noqa: T201 - stderr is the log file
        return 1
    return 0


if __name__ == "__main__":
    # Wait for the registry's lock indefinitely. A timeout would drop the scheduled action, and no
    # user is waiting for this process.
    Registry.lock_wait_s = math.inf
    sys.exit(main())
