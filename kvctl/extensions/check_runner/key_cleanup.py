"""The deletion of a run's keys from a store that outlives the run.

A run leaves up to thousands of sentinels, and each delete can cost a round trip between data
centers. Several connections therefore share the work, and each deletes a group of keys at a time.
"""

import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import batched

from kvctl.extensions.targets.target import Target
from kvctl.text.plural import pluralize
from kvctl_node.errors import StoreError

CONNECTIONS = 8
GROUP_KEYS = 16
DELETE_ATTEMPTS = 3


class KeyCleanup:
    """The keys that remain to be deleted. `run` can be called again after an interrupt."""

    def __init__(self, target: Target, keys: Sequence[str], prefix: str) -> None:
        self._target = target
        self._prefix = prefix
        groups = list(batched(keys, GROUP_KEYS))
        self._shares = [groups[number::CONNECTIONS] for number in range(CONNECTIONS)]
        """The remaining groups of each connection."""
        self._error: StoreError | None = None

    def run(self) -> None:
        """Delete the keys. After an interrupt, finish only the groups that are in flight."""
        stop = threading.Event()
        with ThreadPoolExecutor(CONNECTIONS) as threads:
            try:
                futures = [threads.submit(self._delete, share, stop) for share in self._shares]
                for future in futures:
                    future.result()
            finally:
                stop.set()

    def describe_remaining(self) -> str:
        """Return a warning about the keys that may remain, or "" if all were deleted."""
        count = sum(len(group) for share in self._shares for group in share)
        if not count:
            return ""
        reason = "the cleanup was interrupted" if self._error is None else self._error.message
        return (
            f"could not delete up to {pluralize(count, 'test key')} with the prefix "
            f"{self._prefix!r}: {reason}"
        )

    def _delete(self, groups: list[tuple[str, ...]], stop: threading.Event) -> None:
        failures = 0
        while groups and not stop.is_set():
            try:
                with closing(self._target.open_auxiliary_store()) as store:
                    while groups and not stop.is_set():
                        store.delete_keys(groups[-1])
                        groups.pop()
                        failures = 0
            except StoreError as error:
                failures += 1
                if failures == DELETE_ATTEMPTS:
                    self._error = error
                    return
