"""Selection of the driver for a store URL."""

from __future__ import annotations

from importlib.util import find_spec

from kvctl.stores.etcd import EtcdCluster
from kvctl.stores.target import USUAL, Asked, Target
from kvctl.stores.url import StoreUrl, parse_url
from kvctl_node.errors import InvalidRequestError


def target_at(text: str, asked: Asked = USUAL) -> Target:
    """Connect to the store at the URL `text`.

    Raise `InvalidRequestError` if the URL is invalid, the driver is not installed, or the store
    does not support `options`. Raise `UnavailableError` if no server responds.
    """
    url = parse_url(text)
    if url.scheme != "cassandra" and asked._replace(timeout_s=None) != USUAL:
        raise InvalidRequestError(
            f"{url.scheme} targets do not support tunable consistency",
            hint="remove -r, -w, --level and --dc; they apply only to kvctl and Cassandra",
        )
    if url.scheme == "etcd":
        return EtcdCluster(url)
    if find_spec(url.scheme) is None:
        raise InvalidRequestError(
            f"the {url.scheme} client library is not installed",
            hint="run `pip install 'kvctl[targets]'`",
        )
    if url.scheme == "redis":
        from kvctl.stores.redis import RedisServers  # noqa: PLC0415 - may not be installed

        return RedisServers(url)
    return _cassandra_at(url, asked)


def _cassandra_at(url: StoreUrl, asked: Asked) -> Target:
    """Import the optional driver, which selects its event loop on import, and connect."""
    from cassandra import DependencyException  # noqa: PLC0415

    try:
        from kvctl.stores.cassandra import target  # noqa: PLC0415
    except DependencyException as error:
        raise InvalidRequestError(
            "the Cassandra driver has no event loop: neither libev nor asyncore is available",
            hint="run `pip install pyasyncore`",
        ) from error
    return target.CassandraServers(url, asked)
