"""The outcome of starting nodes without waiting for them to contact their peers."""

import time
from collections.abc import Collection

from kvctl.engine.base import Engine
from kvctl.engine.reports import DEAD, UNRESPONSIVE
from kvctl.errors import NodeStartError

POLL_TIMEOUT_S = 0.3
POLL_PAUSE_S = 0.05


def wait_for_response(engine: Engine, names: Collection[str], *, timeout_s: float) -> bool:
    """Return True once the nodes respond, or False if they are still starting after `timeout_s`.

    Raise `NodeStartError`, with the reason that `kvctl status` gives, if a node has exited.
    """
    deadline_s = time.monotonic() + timeout_s
    while True:
        nodes = [node for node in engine.status(timeout_s=POLL_TIMEOUT_S).nodes if node.id in names]
        for node in nodes:
            if node.state == DEAD:
                raise NodeStartError(f"{node.id} failed to start: {node.reason}")
        if all(node.state != UNRESPONSIVE for node in nodes):
            return True
        if time.monotonic() >= deadline_s:
            return False
        time.sleep(POLL_PAUSE_S)
