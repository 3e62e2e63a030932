"""Selection of the driver for a store URL."""

from importlib import import_module
from importlib.util import find_spec

from kvctl.extensions.targets.etcd import EtcdTarget
from kvctl.extensions.targets.target import DEFAULT_OPTIONS, RequestOptions, Target
from kvctl.text.install_hints import extra_hint, install_hint
from kvctl.text.store_url import StoreUrl, parse_url
from kvctl_node.errors import InvalidRequestError


def open_target(text: str, options: RequestOptions = DEFAULT_OPTIONS) -> Target:
    """Connect to the store at the URL `text`.

    Raise `InvalidRequestError` if the URL is invalid, the driver is not installed, or the store
    does not support `options`. Raise `UnavailableError` if no server responds.
    """
    return open_url(parse_url(text), options)


def open_url(url: StoreUrl, options: RequestOptions) -> Target:
    """Connect to the store at a parsed URL. See `open_target` for the errors."""
    if url.scheme != "cassandra" and options._replace(timeout_s=None) != DEFAULT_OPTIONS:
        raise InvalidRequestError(
            f"{url.scheme} targets do not support tunable consistency",
            hint="remove -r, -w, --level and --dc; they apply only to kvctl and Cassandra",
        )
    url = url._replace(timeout_s=options.timeout_s or url.timeout_s)
    if url.scheme == "etcd":
        return EtcdTarget(url)
    if url.scheme == "redis":
        _require_library("redis")
        from kvctl.extensions.targets.redis import RedisTarget  # noqa: PLC0415 - may not be installed

        return RedisTarget(url)
    require_cassandra_driver()
    from kvctl.extensions.targets.cassandra.target import CassandraTarget  # noqa: PLC0415

    return CassandraTarget(url, options)


def _require_library(name: str) -> None:
    if find_spec(name) is None:
        raise InvalidRequestError(
            f"the {name} client library is not installed",
            hint=extra_hint("targets"),
        )


def require_cassandra_driver() -> None:
    """Import the optional Cassandra driver, which selects its event loop on import.

    Raise `InvalidRequestError` if the driver is not available.
    """
    _require_library("cassandra")
    from cassandra import DependencyException  # noqa: PLC0415

    try:
        import_module("kvctl.extensions.targets.cassandra.target")
    except DependencyException as error:
        raise InvalidRequestError(
            "the Cassandra driver has no event loop: neither libev nor asyncore is available",
            hint=install_hint("pyasyncore"),
        ) from error
