"""JSON documents that only the HTTP gateway uses."""

from typing import Literal

from msgspec import UNSET, UnsetType

from kvctl.schemas.base import Document
from kvctl.schemas.cluster import ErrorDetails
from kvctl.schemas.data import GetDocument


class ConflictDocument(GetDocument, kw_only=True):
    """The response to `GET /kv/{key}` if the key has siblings."""

    error: ErrorDetails
    """An error of kind `conflict`."""


class KeyPageDocument(Document):
    """One page of `GET /kv`."""

    keys: list[str]
    """The page's keys, in ring order."""
    next: str | None
    """The `cursor` of the next page, or null if this is the last page."""
    types: dict[str, Literal["counter", "set"]] | UnsetType = UNSET
    """The type of each counter and set among `keys`. Absent if the page has none."""


class SetUpdateRequest(Document):
    """The body of `POST /sets/{key}`, which has elements in either `add` or `remove`."""

    add: tuple[str, ...] = ()
    """Elements to add."""
    remove: tuple[str, ...] = ()
    """Elements to remove."""
    enc: Literal["utf-8", "base64"] = "utf-8"
    """Encoding of the elements: `utf-8`, or `base64` if binary."""


class HttpHealthDocument(Document):
    """The response to `GET /health`."""

    status: Literal["ok", "degraded"]
    """`ok` if `kvctl status --check` would pass, or else `degraded`."""
    cluster: str
    """Name of the cluster."""
    nodes: int
    """Number of nodes in the cluster."""
    responding: int
    """Number of nodes that responded."""
