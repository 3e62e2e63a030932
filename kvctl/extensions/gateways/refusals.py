"""The count and the log of the connections that a gateway refuses.

A client that closes its connection at once never reads the error, so this is the only evidence that
its request was dropped. A flood of connections causes a bounded number of disk writes.
"""

import logging
import time
from collections import Counter
from typing import Any, Final

from msgspec.structs import replace

from kvctl.errors import HomeError
from kvctl.gateway.gateway_types import GatewayKind
from kvctl.gateway.runtime_state import Refusal, RuntimeState, describe_refusals, state_path
from kvctl.gateway.settings import Access, save_settings
from kvctl.paths import ClusterDirectory

LOG_INTERVAL_S: Final = 60.0
"""The minimum time between two log lines for the same reason."""

_log = logging.getLogger(__name__)


class RefusalReporter:
    """The writer of a gateway's `RuntimeState`. Create it before the gateway listens."""

    def __init__(self, directory: ClusterDirectory, kind: GatewayKind[Any], access: Access) -> None:
        self._kind = kind
        self._trusts_owner = access.trusts_owner
        self._path = state_path(directory, kind)
        self._state = RuntimeState.using(access.secret)
        self._counts: Counter[Refusal] = Counter()
        self._logged: Counter[Refusal] = Counter()
        self._next_log_s: dict[Refusal, float] = {}
        self._path.unlink(missing_ok=True)  # The disk may be too full to replace the file.
        self._save()

    def add(self, reason: Refusal) -> None:
        """Count one refused connection."""
        self._counts[reason] += 1

    def report(self) -> None:
        """Save the counts if they have changed, and log those that are due."""
        now_s = time.monotonic()
        for reason in self._counts - self._logged:
            if now_s >= self._next_log_s.get(reason, now_s):
                self._next_log_s[reason] = now_s + LOG_INTERVAL_S
                count = self._logged[reason] = self._counts[reason]
                text = describe_refusals(self._kind, reason, count, trusts_owner=self._trusts_owner)
                _log.warning("%s %s", time.strftime("%Y-%m-%d %H:%M:%S"), text)
        if self._counts != self._state.refused:
            self._state = replace(self._state, refused=dict(self._counts))
            self._save()

    def _save(self) -> None:
        try:
            save_settings(self._path, self._state)
        except HomeError as error:  # A full disk must not stop the gateway.
            _log.warning("%s", error.message)
