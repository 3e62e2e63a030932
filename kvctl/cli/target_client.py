"""The client of a command that has `--target`: an external store's, or else the cluster's."""

from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvctl.cli.context import Invocation
    from kvctl.cli.options import DcOptions
    from kvctl.client import KeyValueClient
    from kvctl.extensions.targets.client_adapter import StoreClient
    from kvctl_node.config.data_centers import Quorum


def connect(
    run: Invocation, target: str, at: DcOptions, *, r: Quorum | None = None, w: Quorum | None = None
) -> AbstractContextManager[KeyValueClient | StoreClient]:
    """Return a client for the external store at the URL `target`.

    If `target` is empty, connect to the selected cluster instead. The client is a context manager.
    Raises `InvalidRequestError` if a consistency level is combined with `r` or `w`.
    """
    return connect_target(run, target, at, r=r, w=w) if target else run.connect(at, r=r, w=w)


def connect_target(
    run: Invocation, target: str, at: DcOptions, *, r: Quorum | None = None, w: Quorum | None = None
) -> AbstractContextManager[StoreClient]:
    """Connect as `connect` does, to a `target` that is not empty."""
    from kvctl.extensions.targets.client_adapter import connect_external  # noqa: PLC0415 - an extension
    from kvctl.extensions.targets.target import RequestOptions  # noqa: PLC0415

    at.reject_explicit_quorums(r, w)
    return connect_external(target, RequestOptions(r, w, at.level, at.dc, run.options.timeout))
