"""A variable with one value per thread, through which simulated code finds its simulator.

A context variable cannot do this, because a new `contextvars.Context` or greenlet loses its value.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class ThreadSlot[Value](threading.local):
    """The calling thread's value, which is initially None."""

    _value: Value | None = None

    def get(self) -> Value | None:
        return self._value

    def set(self, value: Value | None) -> None:
        self._value = value

    @contextmanager
    def holding(self, value: Value | None) -> Iterator[None]:
        """Set the value for the duration of a block."""
        before, self._value = self._value, value
        try:
            yield
        finally:
            self._value = before
