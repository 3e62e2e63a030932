"""The hash fields that a fakeredis command uses, because each can have a TTL of its own."""

from collections.abc import Callable, Sequence
from typing import Any

from fakeredis.model import Hash, is_write_command

from kvctl.extensions.simulate.faults.expiries import Field

_WHOLE_HASH_COMMANDS = ("hgetall", "hkeys", "hvals", "hlen", "hscan", "hrandfield")
_KEYSPACE_COMMANDS = ("exists", "type", "del", "unlink")
"""These depend on all fields, because a hash expires with its last one."""


class FieldAccess:
    """The fields of one command. Create this object before the command runs."""

    def __init__(self, name: str, args: Sequence[bytes], peek: Callable[[bytes], Any]) -> None:
        """`peek` returns the current value of a key, or None."""
        self._peek = peek
        self.fields: list[Field] = []
        """The fields that the command may use."""
        if name in _KEYSPACE_COMMANDS:
            self.fields = [field for key in args for field in self._expiring_fields(key)]
        elif name in _WHOLE_HASH_COMMANDS:
            self.fields = self._expiring_fields(args[0]) if args else []
        elif name.startswith("h"):
            # Treat every argument as a field. An option or a value then names a field that does not
            # exist, which is harmless.
            self.fields = [Field(args[0], word) for word in args[1:]]
        self.is_conditional = name == "hsetnx" or (
            name == "hsetex" and b"FNX" in map(bytes.upper, args[1:])
        )
        self._before = {}
        if self.fields and is_write_command(name.encode()):
            self._before = {field: self._state(field) for field in self.fields}

    def written(self, now_s: float) -> dict[Field, float]:
        """Return the TTL of each field that the command has changed, or 0 if it has none."""
        ttls_s = {}
        for field, before in self._before.items():
            value, expires_ms = self._state(field)
            if (value, expires_ms) != before:
                ttls_s[field] = expires_ms / 1000 - now_s if expires_ms else 0
        return ttls_s

    def _expiring_fields(self, key: bytes) -> list[Field]:
        content = self._peek(key)
        names = content._expirations if isinstance(content, Hash) else ()
        return [Field(key, name) for name in names]

    def _state(self, field: Field) -> tuple[bytes | None, int | None]:
        content = self._peek(field.key)
        if not isinstance(content, Hash):
            return None, None
        return content.get(field.name), content.get_key_expireat(field.name)
