"""A build hook that rejects an old Python by name. It must itself run on old versions.

pip checks `requires-python` only after it has tried the pinned dependencies, which fail first with
a message about "conflicting dependencies".
"""

import platform
import sys

from hatchling.metadata.plugin.interface import MetadataHookInterface


class PythonCheck(MetadataHookInterface):
    def update(self, metadata):
        required = metadata["requires-python"].lstrip(">=")
        if sys.version_info < tuple(map(int, required.split("."))):
            sys.exit(
                f"kvctl requires Python {required} or later, but this is "
                f"{platform.python_version()}\n"
                "hint: delete the virtual environment, and create it again with a newer Python"
            )
