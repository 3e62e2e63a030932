"""The state of keys before a fakeredis command changed them, from which a failover reverts it.

fakeredis changes values in place, and does not report every change, such as those to consumer
groups. Each key that a writing command touches is therefore pickled before and after it. Expiry
times are absolute, so a key that is restored keeps its deadline.
"""

import pickle
from functools import partial
from typing import Any

from fakeredis._core import Database, Item
from fakeredis.model import TimeSeries, is_write_command

from kvctl.extensions.simulate.faults.restarts import Undo
from kvctl.extensions.simulate.redis.backend import LackingFeatureError

_Images = dict[tuple[Database, bytes], bytes | None]
"""The pickled value and expiry time of each key, or None if the key does not exist."""
_Functions = tuple[Any, bytes]
"""The engine that holds the libraries of `FUNCTION LOAD`, and a dump of them."""


class BeforeImages:
    """What the current command, transaction or script has changed."""

    def __init__(self) -> None:
        self._is_enabled = self._is_writing = False
        self._keys: _Images = {}
        self._functions: _Functions | None = None

    def start(self, *, is_enabled: bool) -> None:
        """Forget the previous command. Unless `is_enabled`, save nothing for the next one."""
        self._is_enabled, self._is_writing = is_enabled, False
        self._keys, self._functions = {}, None

    def before_command(self, name: str, socket: Any) -> None:
        """Note a command that is about to run, even in a script or a transaction."""
        self._is_writing = self._is_enabled and is_write_command(name.encode())
        if self._is_writing and name.startswith("function") and not self._functions:
            engine = socket._functions()
            self._functions = engine, engine.dump()

    def before_access(self, database: Database, key: bytes) -> None:
        """Save a key, unless it has been saved or is only being read."""
        if self._is_writing and (database, key) not in self._keys:
            self._keys[database, key] = _image(database, key)

    def finish(self) -> Undo | None:
        """Return a function that reverts the command, or None if the command changed nothing."""
        self._is_writing = False
        keys = {place: image for place, image in self._keys.items() if image != _image(*place)}
        functions = self._functions
        if functions and functions[0].dump() == functions[1]:
            functions = None
        return partial(_restore, keys, functions) if keys or functions else None


class RevertibleDatabase(Database):
    """A database that saves the before-image of each key that a command may change."""

    def __init__(self, lock: Any, images: BeforeImages) -> None:
        super().__init__(lock)
        self._images = images

    def __getitem__(self, key: bytes) -> Any:
        self._images.before_access(self, key)
        return super().__getitem__(key)

    def __setitem__(self, key: bytes, value: Any) -> None:
        self._images.before_access(self, key)
        super().__setitem__(key, value)

    def clear(self) -> None:
        for key in self:
            self._images.before_access(self, key)
        super().clear()

    def swap(self, other: Database) -> None:
        for key in (*self, *other):
            self._images.before_access(self, key)
            self._images.before_access(other, key)
        super().swap(other)


def _image(database: Database, key: bytes) -> bytes | None:
    item = database._dict.get(key)
    if item is None or database.expired(item):
        return None
    if isinstance(item.value, TimeSeries):
        # A time series refers to its database and to other series, so it cannot be copied alone.
        hint = 'list the `faults` without "redis-failover"'
        raise LackingFeatureError("a failover cannot revert writes to a time series", hint)
    return pickle.dumps((item.value, item.expireat))


def _restore(keys: _Images, functions: _Functions | None) -> None:
    for (database, key), image in keys.items():
        if image is None:
            database._dict.pop(key, None)
        else:
            item = database._dict[key] = Item(None)
            item.value, item.expireat = pickle.loads(image)
            database.schedule_expiry(key, item.expireat)
    if functions:
        engine, dump = functions
        engine.restore(dump, b"flush")
