"""JSON documents that only the HTTP gateway returns."""

from __future__ import annotations

from typing import Literal

from kvctl.schemas.base import Document


class KeyPageDocument(Document):
    """One page of `GET /kv`."""

    keys: list[str]
    """The page's keys, in ring order."""
    next: str | None
    """The `cursor` of the next page, or null if this is the last page."""


class HttpHealthDocument(Document):
    """The response to `GET /health`."""

    status: Literal["ok", "degraded"]
    """`ok` if every node responded to the gateway, or `degraded` if only some did."""
    cluster: str
    """Name of the cluster."""
    nodes: int
    """Number of nodes in the cluster."""
    responding: int
    """Number of nodes that responded."""
