"""The implementation of `kvctl_env`: point the process environment at a test cluster.

The cluster always gets a Redis gateway, and an HTTP gateway if aiohttp is installed. If their URLs
were left alone or removed, an application would use the inherited address or its own default, and
either could be a store with real data.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.errors import ClusterNotFoundError
from kvctl.gateway.gateway_types import HTTP, HTTP_VARIABLES, REDIS, GatewayKind
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings, TransactionMode
from kvctl.paths import DEFAULT_ENGINE


@contextmanager
def export(
    cluster: Cluster, session: pytest.Session, transactions: TransactionMode, *, scripts: bool
) -> Iterator[dict[str, str]]:
    """Set and yield the cluster's variables, and restore their previous values on exit.

    A gateway that is started here runs until the end of `session`, so that later tests reuse it.
    """
    if cluster.directory.recorded_engine() in (None, DEFAULT_ENGINE):  # no other has gateways
        _ensure_running(
            cluster, REDIS, cluster.set_gateway, session, transactions=transactions, scripts=scripts
        )
        if HTTP.is_installed():
            _ensure_running(cluster, HTTP, cluster.set_http_gateway, session)
    variables = cluster.environment()
    # Use a separate instance, so that a test's `monkeypatch.undo()` does not revert the variables.
    with pytest.MonkeyPatch.context() as patch:
        for name in (*HTTP_VARIABLES, "REDIS_URL"):
            patch.delenv(name, raising=False)
        for name, value in variables.items():
            patch.setenv(name, value)
        yield variables


def _ensure_running[SettingsT: (GatewaySettings, HttpGatewaySettings)](
    cluster: Cluster,
    kind: GatewayKind[SettingsT],
    configure: Callable[[SettingsT | None], None],
    session: pytest.Session,
    **options: Any,
) -> None:
    settings = kind.read_settings(cluster.directory)
    if settings is None:
        settings = kind.settings_type(port=0, **options)
        session.addfinalizer(partial(_disable_gateway, configure))
    configure(settings)  # also restarts a gateway that an earlier test killed


def _disable_gateway(configure: Callable[[None], None]) -> None:
    with suppress(ClusterNotFoundError):  # the gateway was removed along with its cluster
        configure(None)
