"""What a get and a put answer: wire replies, decoded when somebody looks.

A benchmark or a load reads one field of a million answers, so results keep the reply as it came and
decode the stored object, fold its clock or build a context token on first use.

What people see of an object:

* every version (sibling) with its value and its dot; nothing is ever chosen silently:
  `GetResult.value` raises `ConflictError` when there are several;
* versions written by retries of one request are one write and show as one;
* a key whose versions are all tombstones is not found, and still has a context: whoever re-creates
  it with that context supersedes exactly the delete they saw;
* a tombstone beside a value is a conflict like any other.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import Any, NamedTuple

from kvctl.errors import ConflictError
from kvctl.text.command_hints import kvctl_command
from kvctl_node.causality.causal_context import Dot, fold_dot, fold_version
from kvctl_node.causality.context_token import encode_token, token_to_text
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    Sibling,
    StoredObject,
    decode_context,
    decode_object,
    encode_context,
)
from kvctl_node.protocol.client_messages import PutDone


class Version(NamedTuple):
    """One live version of a key."""

    value: bytes | None
    """None: this version deletes the key."""
    deleted: bool
    version: list[tuple[str, int]]
    """The clock of the object it was read from: (node, count) pairs, sorted by node."""
    dot: tuple[str, int]
    """Which write this is: (node, count). What `kvctl resolve --pick n1:3` names."""

    def to_json(self) -> dict[str, Any]:
        """`{"value","enc","version","dot","deleted"}`; `enc` is `utf-8` or `base64`."""
        text, encoding = encode_value(self.value)
        return {
            "value": text,
            "enc": encoding,
            "version": [list(entry) for entry in self.version],
            "dot": list(self.dot),
            "deleted": self.deleted,
        }


def encode_value(value: bytes | None) -> tuple[str | None, str]:
    """A value for JSON, and how it is encoded: text as it is, all other bytes as base64."""
    if value is None:
        return None, "utf-8"
    try:
        return value.decode("utf-8"), "utf-8"
    except UnicodeDecodeError:
        return base64.b64encode(value).decode("ascii"), "base64"


class GetResult:
    """All current versions of one key, as a read quorum knows them."""

    def __init__(
        self,
        key: bytes,
        content: bytes,
        *,
        cluster_id: str,
        coordinator: str = "",
        replied: Sequence[str] = (),
        degraded: bool = False,
        explanation: dict[str, Any] | None = None,
    ) -> None:
        """`content` is an encoded object, b"" when no copy exists."""
        self.key = key
        self.coordinator = coordinator
        """The node that asked the replicas."""
        self.replied = replied
        """The nodes whose answers were merged."""
        self.degraded = degraded
        """True when some primary did not answer."""
        self.explanation = explanation
        """Why the answer is what it is, when the get asked with `explain`."""
        self._content = content
        self._cluster_id = cluster_id
        self._stored: StoredObject | None = None
        self._live: tuple[Sibling, ...] | None = None

    @property
    def text(self) -> str:
        return self.key.decode("utf-8")

    @property
    def found(self) -> bool:
        """False when there is no copy, or when all versions are tombstones."""
        return bool(self._versions())

    @property
    def siblings(self) -> tuple[Version, ...]:
        """The versions, by dot; more than one is a conflict. Empty when the key is not found."""
        live = self._versions()
        if not live:
            return ()
        context = self._object().context
        clock = fold_version(context)
        return tuple(
            Version(one.value, one.value is None, clock, fold_dot(one.dot, context)) for one in live
        )

    @property
    def values(self) -> tuple[bytes | None, ...]:
        """The values of all versions, by dot, without their clocks; None for a tombstone."""
        return tuple(one.value for one in self._versions())

    @property
    def value(self) -> bytes | None:
        """The only value; None when the key is not found. Raises `ConflictError` on siblings."""
        live = self._versions()
        if len(live) > 1:
            raise ConflictError(
                f"key '{self.text}' has {len(live)} conflicting versions",
                hint=f"run `{kvctl_command('resolve', self.text)}` to view and resolve them",
            )
        return live[0].value if live else None

    @property
    def written_ms(self) -> dict[tuple[str, int], int]:
        """Dot → when it was written, in wall-clock milliseconds, as far as the nodes remember it;
        only in a listing of conflicts."""
        context = self._object().context
        told = (self.explanation or {}).get("written_ms", ())
        return {fold_dot(Dot(actor, count), context): at_ms for actor, count, at_ms in told}

    @property
    def context(self) -> str:
        """The opaque token to put with: it covers exactly the versions this result shows."""
        token = encode_token(
            encode_context(self._object().context), cluster_id=self._cluster_id, key=self.key
        )
        return token_to_text(token)

    def to_json(self) -> dict[str, Any]:
        """The object that `kvctl get -o json` prints, plus `explanation` when it was asked for."""
        document: dict[str, Any] = {
            "key": self.text,
            "found": self.found,
            "siblings": [version.to_json() for version in self.siblings],
            "context": self.context,
            "coordinator": self.coordinator,
            "replied": list(self.replied),
            "degraded": self.degraded,
        }
        if self.explanation is not None:
            document["explanation"] = self.explanation
        return document

    def __repr__(self) -> str:
        return f"GetResult({self.text!r}, {len(self._versions())} versions)"

    def _object(self) -> StoredObject:
        if self._stored is None:
            self._stored = decode_object(self._content) if self._content else EMPTY_OBJECT
        return self._stored

    def _versions(self) -> tuple[Sibling, ...]:
        """The siblings people should see, by dot: () for a deleted key, one for each write."""
        if self._live is None:
            stored = self._object()
            live = stored.versions
            if len(live) > 1:
                # As people see dots: the order is the same wherever they were restored.
                live = tuple(sorted(live, key=lambda one: fold_dot(one.dot, stored.context)))
            self._live = live
        return self._live


class KeyOnly(GetResult):
    """An entry of a scan that asked for keys only: found, without its versions."""

    @property
    def found(self) -> bool:
        """Always True: the nodes leave deleted keys out."""
        return True


class PutResult:
    """An acknowledged write: it is durable on `acked`."""

    def __init__(self, key: bytes, reply: PutDone, *, cluster_id: str) -> None:
        self.key = key
        self.siblings = reply.siblings
        """How many versions readers find at the coordinator now; more than 1 is a conflict."""
        self.coordinator = reply.coordinator
        """The node that minted the version."""
        self.acked = reply.acked
        """The nodes that had stored the write when it was acknowledged."""
        self.hinted = reply.hinted
        """Holder of a hint → the primary it stands in for."""
        self.degraded = reply.degraded
        """True when some primary did not take part."""
        self.away = reply.away
        """Primary that did not take part → the node that was to keep a hint for it. Empty if the
        reply does not name them."""
        self._context = reply.context
        self._cluster_id = cluster_id

    @property
    def text(self) -> str:
        return self.key.decode("utf-8")

    @property
    def version(self) -> list[tuple[str, int]]:
        """The clock of the write: (node, count) pairs, sorted by node."""
        return fold_version(decode_context(self._context))

    @property
    def context(self) -> str:
        """The token for the next put: covers what this put was given, and this put."""
        token = encode_token(self._context, cluster_id=self._cluster_id, key=self.key)
        return token_to_text(token)

    def to_json(self) -> dict[str, Any]:
        """The object that `kvctl put -o json` prints."""
        return {
            "key": self.text,
            "context": self.context,
            "version": [list(entry) for entry in self.version],
            "siblings": self.siblings,
            "coordinator": self.coordinator,
            "acked": list(self.acked),
            "hinted": dict(self.hinted),
            "degraded": self.degraded,
        }

    def __repr__(self) -> str:
        return f"PutResult({self.text!r}, acked by {', '.join(self.acked)})"
