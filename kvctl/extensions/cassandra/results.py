"""The results of reads and writes on Cassandra.

They have the interface of the built-in engine's results. Cassandra keeps one version per key,
chosen by timestamp, and does not report which replicas responded. The attributes for that
information are None, and `context` and `version` raise `UnsupportedError`.
"""

from typing import Any, NamedTuple

from kvctl.client.results import GetResult, PutResult, encode_value
from kvctl.engine.capabilities import Capability, UnsupportedError
from kvctl.extensions.targets.cassandra.ttl import expiry_from_ttl


def unsupported(capability: Capability) -> UnsupportedError:
    return UnsupportedError(f"Cassandra does not support {capability.value}")


class Cell(NamedTuple):
    """The only version of a key. It has a timestamp in place of a vector clock and a dot."""

    value: bytes
    timestamp_us: int
    deleted: bool = False
    expires_ms: int | None = None

    @property
    def type(self) -> str:
        return "value"

    @property
    def elements(self) -> None:
        return None

    @classmethod
    def from_row(cls, value: bytes, timestamp_us: int, ttl_s: int | None, read_at_ms: int) -> Cell:
        return cls(value, timestamp_us, expires_ms=expiry_from_ttl(ttl_s, read_at_ms))

    def to_json(self) -> dict[str, Any]:
        text, encoding = encode_value(self.value)
        return {
            "value": text,
            "enc": encoding,
            "version": None,
            "dot": None,
            "deleted": False,
            **({} if self.expires_ms is None else {"expires_ms": self.expires_ms}),
            "timestamp_us": self.timestamp_us,
        }


class CassandraGetResult(GetResult):
    """The result of a read, or an entry of a scan."""

    replied: Any
    degraded: Any

    def __init__(
        self,
        key: bytes,
        cell: Cell | None,
        *,
        found: bool,
        coordinator: str = "",
        explanation: dict[str, Any] | None = None,
    ) -> None:
        super().__init__(key, b"", cluster_id="", coordinator=coordinator, explanation=explanation)
        self.replied = self.degraded = None
        self._cell = cell
        self._found = found

    @property
    def text(self) -> str:
        """The key as a string. Other programs can write keys that are not UTF-8."""
        return self.key.decode("utf-8", "backslashreplace")

    @property
    def found(self) -> bool:
        return self._found

    @property
    def siblings(self) -> tuple[Any, ...]:
        """The key's `Cell`, if it has one."""
        return () if self._cell is None else (self._cell,)

    @property
    def values(self) -> tuple[bytes, ...]:
        return () if self._cell is None else (self._cell.value,)

    @property
    def value(self) -> bytes | None:
        return None if self._cell is None else self._cell.value

    @property
    def context(self) -> str:
        raise unsupported(Capability.SIBLINGS)

    def to_json(self) -> dict[str, Any]:
        document = {
            "key": self.text,
            "found": self.found,
            "type": self.type if self.found else None,
            "siblings": [cell.to_json() for cell in self.siblings],
            "context": None,
            "coordinator": self.coordinator,
            "replied": None,
            "degraded": None,
        }
        return document if self.explanation is None else {**document, "trace": self.explanation}

    def __repr__(self) -> str:
        return f"GetResult({self.text!r}, {len(self.siblings)} versions)"


class CassandraPutResult(PutResult):
    """The result of a put or delete that met its consistency level."""

    acked: Any
    hinted: Any
    degraded: Any
    away: Any

    def __init__(
        self, key: bytes, *, coordinator: str, level: str, timestamp_us: int | None
    ) -> None:
        self.key = key
        self.siblings = 1
        self.coordinator = coordinator
        self.acked = self.hinted = self.degraded = self.away = None
        self.level = level
        """The CQL consistency level, such as `QUORUM`."""
        self.timestamp_us = timestamp_us
        """The write's timestamp, of which the highest wins. None for a conditional write."""

    @property
    def version(self) -> list[tuple[str, int]]:
        raise unsupported(Capability.SIBLINGS)

    @property
    def context(self) -> str:
        raise unsupported(Capability.SIBLINGS)

    def to_json(self) -> dict[str, Any]:
        return {
            "key": self.text,
            "context": None,
            "version": None,
            "siblings": self.siblings,
            "coordinator": self.coordinator,
            "acked": None,
            "hinted": None,
            "degraded": None,
            "level": self.level,
            "timestamp_us": self.timestamp_us,
        }

    def __repr__(self) -> str:
        return f"PutResult({self.text!r}, at {self.level})"
