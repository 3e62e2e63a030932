"""Entry point for `python -m kvctl_node`, which runs one node (see `kvctl_node.server`)."""

import gc
import sys


def main() -> int:
    """Run the node named on the command line and return the exit code."""
    # Imported modules are never freed, and scanning them for garbage would only add to the
    # import time.
    gc.disable()
    from kvctl_node.server import main as run

    gc.freeze()
    gc.enable()
    return run()


if __name__ == "__main__":
    sys.exit(main())
