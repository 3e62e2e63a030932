"""Driver endpoints that bypass the fault proxy of a local cluster, for management traffic."""

from __future__ import annotations

import socket
from typing import Any

from cassandra.connection import DefaultEndPoint, DefaultEndPointFactory

_PROBE_TIMEOUT_S = 1.0


class DirectEndPoint(DefaultEndPoint):  # type: ignore[misc]  # the driver has no types
    """A node that is identified by its advertised address, but is reached at `direct_host`."""

    def __init__(self, address: str, port: int, direct_host: str) -> None:
        super().__init__(address, port)
        self._direct_host = direct_host

    def resolve(self) -> tuple[str, int]:
        try:
            socket.create_connection((self._direct_host, self.port), _PROBE_TIMEOUT_S).close()
        except TimeoutError:
            pass  # The node is paused, which the driver finds out for itself.
        except OSError:  # A node that an earlier release started has only its advertised address.
            return self.address, self.port
        return self._direct_host, self.port


class DirectEndPointFactory(DefaultEndPointFactory):  # type: ignore[misc]  # the driver has no types
    """Creates a `DirectEndPoint` for each node that the driver discovers."""

    def __init__(self, direct_host: str, default_port: int) -> None:
        super().__init__(default_port)
        self._direct_host = direct_host

    def create(self, row: Any) -> DirectEndPoint:
        advertised = super().create(row)
        return DirectEndPoint(advertised.address, advertised.port, self._direct_host)
