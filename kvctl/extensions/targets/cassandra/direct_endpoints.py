"""Driver endpoints that bypass the fault proxy of a local cluster, for management traffic."""

from typing import Any

from cassandra.connection import DefaultEndPoint, DefaultEndPointFactory


class DirectEndPoint(DefaultEndPoint):  # type: ignore[misc]  # the driver has no types
    """A node that is identified by its advertised address, but is reached at `direct_host`."""

    def __init__(self, address: str, port: int, direct_host: str) -> None:
        super().__init__(address, port)
        self._direct_host = direct_host

    def resolve(self) -> tuple[str, int]:
        return self._direct_host, self.port


class DirectEndPointFactory(DefaultEndPointFactory):  # type: ignore[misc]  # the driver has no types
    """Creates a `DirectEndPoint` for each node that the driver discovers."""

    def __init__(self, direct_host: str, default_port: int) -> None:
        super().__init__(default_port)
        self._direct_host = direct_host

    def create(self, row: Any) -> DirectEndPoint:
        advertised = super().create(row)
        return DirectEndPoint(advertised.address, advertised.port, self._direct_host)
