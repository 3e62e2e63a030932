"""`python -m kvctl_node`: runs one node, as `node_process` describes it."""

from __future__ import annotations

import gc
import sys


def main() -> int:
    """Run the node that the command line names; returns the exit code."""
    # Modules stay. Looking for garbage among them would take a fifth of the time to import them.
    gc.disable()
    from kvctl_node.server import main as run

    gc.freeze()
    gc.enable()
    return run()


if __name__ == "__main__":
    sys.exit(main())
