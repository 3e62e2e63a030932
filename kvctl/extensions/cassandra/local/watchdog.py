"""Kills the processes of a startup whose command was killed. See `processes.launching`.

    python -m kvctl.extensions.cassandra.local.watchdog IDENTITY...

Each argument is a `ProcessIdentity` in JSON. A process that does not match its identity is left
alone, because its pid may have been reused.
"""

import json
import sys

from kvctl.processes.discovery import ProcessIdentity, kill_processes

if __name__ == "__main__":
    kill_processes([ProcessIdentity(*json.loads(word)) for word in sys.argv[1:]])
