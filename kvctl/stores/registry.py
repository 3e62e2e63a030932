"""Selection of the driver for a store URL."""

from __future__ import annotations

from importlib.util import find_spec

from kvctl.stores.etcd import EtcdTarget
from kvctl.stores.target import DEFAULT_OPTIONS, RequestOptions, Target
from kvctl.stores.url import StoreUrl, parse_url
from kvctl_node.errors import InvalidRequestError


def open_target(text: str, options: RequestOptions = DEFAULT_OPTIONS) -> Target:
    """Connect to the store at the URL `text`.

    Raise `InvalidRequestError` if the URL is invalid, the driver is not installed, or the store
    does not support `options`. Raise `UnavailableError` if no server responds.
    """
    url = parse_url(text)
    if url.scheme != "cassandra" and options._replace(timeout_s=None) != DEFAULT_OPTIONS:
        raise InvalidRequestError(
            f"{url.scheme} targets do not support tunable consistency",
            hint="remove -r, -w, --level and --dc; they apply only to kvctl and Cassandra",
        )
    if url.scheme == "etcd":
        return EtcdTarget(url)
    if find_spec(url.scheme) is None:
        raise InvalidRequestError(
            f"the {url.scheme} client library is not installed",
            hint="run `pip install 'kvctl[targets]'`",
        )
    if url.scheme == "redis":
        from kvctl.stores.redis import RedisTarget  # noqa: PLC0415 - may not be installed

        return RedisTarget(url)
    return _open_cassandra(url, options)


def _open_cassandra(url: StoreUrl, options: RequestOptions) -> Target:
    """Import the optional driver, which selects its event loop on import, and connect."""
    from cassandra import DependencyException  # noqa: PLC0415

    try:
        from kvctl.stores.cassandra import target  # noqa: PLC0415
    except DependencyException as error:
        raise InvalidRequestError(
            "the Cassandra driver has no event loop: neither libev nor asyncore is available",
            hint="run `pip install pyasyncore`",
        ) from error
    return target.CassandraTarget(url, options)
