"""Detection of a client that was inherited across a fork, without loading the driver."""

import os

from kvctl_node.errors import InvalidRequestError


class ProcessOwner:
    """The process that runs a client's threads. A forked child would wait for them forever."""

    def __init__(self) -> None:
        self._pid: int | None = None

    def claim(self) -> None:
        """Record that this process has started the threads."""
        self._pid = os.getpid()

    @property
    def is_other_process(self) -> bool:
        return self._pid not in (None, os.getpid())

    def check(self) -> None:
        """Raise `InvalidRequestError` if the threads belong to another process."""
        if self.is_other_process:
            raise InvalidRequestError(
                f"the Cassandra client connected in process {self._pid}, and cannot be used "
                "after a fork",
                hint="create a client in each process, or make no request with it before the fork",
            )
