"""The results of gets and puts, decoded lazily from the nodes' replies.

A benchmark or bulk load reads one field of a million results, so a result keeps the raw reply. It
decodes the object, folds its vector clock or builds a context token only when that is needed.
"""

import base64
from collections.abc import Container, Sequence
from typing import Any, ClassVar, Literal, NamedTuple, NoReturn, Self

from kvctl.client.expiry import latest_expiry
from kvctl.errors import ConflictError
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.causality.causal_context import (
    CausalContext,
    Dot,
    fold_dot,
    fold_version,
    split_actor,
)
from kvctl_node.causality.context_token import (
    decode_token,
    encode_token,
    token_from_text,
    token_to_text,
)
from kvctl_node.causality.crdt import elements_of, parse_integer, split_by_expiry, total_of
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    Sibling,
    StoredObject,
    TypedTail,
    ValueType,
    decode_context,
    decode_object,
    encode_context,
)
from kvctl_node.causality.register import ACTOR as REVISION_ACTOR
from kvctl_node.errors import InvalidRequestError, WrongTypeError
from kvctl_node.protocol.client_messages import PutDone

DataType = Literal["value", "counter", "set"]
TYPE_NAMES: tuple[DataType, ...] = ("value", "counter", "set")
"""The name of each `ValueType`."""


class Version(NamedTuple):
    """One current version (sibling) of a key. A whole counter or set is one version."""

    value: bytes | None
    """The value, or None if this version is a tombstone. A counter's value is its total in decimal.
    A set has no single value, so it raises `WrongTypeError`.
    """
    deleted: bool
    """Whether this version is a tombstone."""
    version: list[tuple[str, int]]
    """The key's vector clock, which all siblings share: (node, counter) pairs, sorted by node."""
    dot: tuple[str, int]
    """The (node, counter) pair that identifies this write, as in `kvctl resolve --pick n1:3`."""

    @property
    def expires_ms(self) -> int | None:
        """The Unix time in milliseconds at which this version expires, or None if it never does."""
        # Not a field, so that a version still unpacks into four values.
        return getattr(self, "_expires_ms", None)

    @property
    def type(self) -> DataType:
        """The data type: `"value"`, `"counter"` or `"set"`."""
        return getattr(self, "_type", "value")

    @property
    def parts(self) -> tuple[tuple[tuple[str, int], bytes], ...]:
        """The (dot, content) pairs that a counter or a set is combined from, ordered by dot.

        The content is a subtotal in decimal, or an element. Empty for a plain value. Use `total`
        instead of adding up the subtotals, because it counts a repeated restore only once.
        """
        return getattr(self, "_parts", ())

    @property
    def total(self) -> int | None:
        """The total of a counter, or None for another type."""
        return int(self.value) if self.type == "counter" and self.value else None

    @property
    def elements(self) -> tuple[bytes, ...] | None:
        """The sorted elements of a set, or None for another type."""
        return None

    def to_json(self) -> dict[str, Any]:
        """Return the version as a dict (see `kvctl help json VersionDocument`)."""
        elements, expires_ms, data_type = self.elements, self.expires_ms, self.type
        text, encoding = encode_value(self.value if elements is None else None)
        document: dict[str, Any] = {
            "value": text,
            "enc": encoding,
            "version": [list(entry) for entry in self.version],
            "dot": list(self.dot),
            "deleted": self.deleted,
        }
        if expires_ms is not None:
            document["expires_ms"] = expires_ms
        if data_type != "value":
            document["type"] = data_type
        if elements is not None:
            document["elements"], document["enc"] = encode_elements(elements)
        return document


class _ExpiringVersion(Version):
    """A version that can have an expiry, which it keeps outside the tuple."""

    _expires_ms: int | None

    def _replace(self, /, **changes: Any) -> Self:
        """Return a copy with new values for some fields, and with the same expiry and type."""
        version = super()._replace(**changes)
        vars(version).update(vars(self))
        if isinstance(version, _TypedVersion) and version[0] != self[0]:
            version._parts = version._mixed_expiry = ()  # They add up to the old value.
        return version

    __replace__ = _replace  # for `copy.replace`


class _TypedVersion(_ExpiringVersion):
    """A counter, or a counter or set from a keys-only scan."""

    _type: DataType
    _parts: tuple[tuple[tuple[str, int], bytes], ...]
    _mixed_expiry: Sequence[Sibling] = ()
    """The stored siblings, if they do not all expire at the same time."""

    def to_json(self) -> dict[str, Any]:
        document, groups = super().to_json(), []
        for expires_ms, amount, elements in split_by_expiry(self._mixed_expiry):
            texts, encoding = encode_elements(sorted(elements))
            group = {"elements": texts, "enc": encoding} if elements else {"total": amount}
            groups.append(group if expires_ms is None else {**group, "expires_ms": expires_ms})
        return {**document, "by_expiry": groups} if len(groups) > 1 else document


class _SetVersion(_TypedVersion):
    """A set. The tuple's first item holds the elements, so that comparisons include them."""

    @property
    def value(self) -> NoReturn:
        raise _set_as_value_error("the key")

    @property
    def elements(self) -> tuple[bytes, ...]:
        elements: Any = self[0]
        return tuple(elements)


def _set_as_value_error(subject: str) -> WrongTypeError:
    return WrongTypeError(
        f"{subject} holds a set, which has no single value", hint="read its `elements` instead"
    )


def _combine(stored: StoredObject, kind: ValueType, *, has_values: bool) -> Version:
    """Return the version that combines an object's siblings of one type."""
    context = stored.context
    siblings = [sibling for sibling in stored.siblings if sibling.type is kind]
    offsets = {actor: fold_dot(Dot(actor, 0), context) for actor in {s.actor for s in siblings}}
    parts = sorted(
        ((offsets[item.actor][0], offsets[item.actor][1] + item.counter), item.value or b"")
        for item in siblings
    )
    clock, dot = fold_version(context), fold_dot(siblings[0].dot, context)
    if not has_values:
        version = _TypedVersion(b"", False, clock, dot)
    elif kind is ValueType.COUNTER:
        version = _TypedVersion(b"%d" % total_of(siblings), False, clock, dot)
    else:
        elements: Any = tuple(sorted(elements_of(siblings)))
        version = _SetVersion(elements, False, clock, dot)
    times_ms = [sibling.expires_ms or 0 for sibling in siblings]
    version._expires_ms = max(times_ms) if all(times_ms) else None
    if has_values and len(set(times_ms)) > 1:
        version._mixed_expiry = siblings
    version._type, version._parts = TYPE_NAMES[kind], tuple(parts)
    return version


def make_version(
    value: bytes | None, clock: list[tuple[str, int]], dot: tuple[str, int], expires_ms: int | None
) -> Version:
    """Return a version with an optional expiry. A value of None is a tombstone."""
    if expires_ms is None:
        return Version(value, value is None, clock, dot)
    version = _ExpiringVersion(value, False, clock, dot)
    version._expires_ms = expires_ms
    return version


def encode_value(value: bytes | None) -> tuple[str | None, Literal["utf-8", "base64"]]:
    """Return a value as JSON text with its encoding: `utf-8` if it is valid, or else `base64`."""
    if value is None:
        return None, "utf-8"
    try:
        return value.decode("utf-8"), "utf-8"
    except UnicodeDecodeError:
        return base64.b64encode(value).decode("ascii"), "base64"


def encode_elements(elements: Sequence[bytes]) -> tuple[list[str], str]:
    """Return a set's elements as JSON text, all in `base64` unless all are valid `utf-8`."""
    try:
        return [element.decode("utf-8") for element in elements], "utf-8"
    except UnicodeDecodeError:
        return [base64.b64encode(element).decode("ascii") for element in elements], "base64"


class GetResult:
    """The result of a read: all current versions of one key, merged from a read quorum.

    The client never chooses between siblings: `value`, `total` and `elements` raise `ConflictError`
    if there is more than one. A tombstone that is concurrent with a value is a conflict too.
    Retries of one request count as a single version, and so does a whole counter or set.

    A key whose versions are all tombstones is not `found`, but still has a `context`. Writing with
    that context supersedes exactly the delete that this read saw.
    """

    _has_values: ClassVar[bool] = True
    failover_dc: str | None = None
    """The data center that served a read at level `local` or `each` in place of the client's own,
    or None. Such a read can miss writes that were acknowledged in the client's data center.
    """
    possibly_stale: bool = False
    """Whether the read had to do without R primary replicas: fallback nodes completed its quorum,
    or it had none and fell back on `allow_stale`. It may have missed a write or a delete.
    """
    _is_last_resort: bool = False
    read_ms: int | None = None
    """The cluster time of the read, in Unix milliseconds. Subtract it from `expires_ms` to get the
    remaining TTL. None for an entry of a scan page, and on Cassandra.
    """
    missing_primaries: tuple[str, ...] = ()
    """The primary replicas that did not respond to a `possibly_stale` read."""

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
        is_linearizable: bool = False,
        failover_dc: str | None = None,
    ) -> None:
        """Wrap a node's reply. `content` is an encoded object, or b"" if no replica has the key."""
        self.key = key
        """The key as UTF-8 bytes."""
        self.coordinator = coordinator
        """The node that coordinated the read. Empty for an entry of a scan page."""
        self.replied = replied
        """Names of the nodes whose responses were merged. Empty for an entry of a scan page."""
        self.degraded = degraded
        """Whether at least one primary replica did not respond."""
        self.explanation = explanation
        """Each replica's response, if the read was made with `explain=True`. Usually None
        otherwise.
        """
        self.failover_dc = failover_dc
        self._content = content
        self._is_linearizable = is_linearizable
        self._cluster_id = cluster_id
        self._stored: StoredObject | None = None
        self._live: tuple[Sibling, ...] | None = None

    @property
    def text(self) -> str:
        """The key as a string."""
        return self.key.decode("utf-8")

    @property
    def found(self) -> bool:
        """Whether the key has a value. False if it does not exist, was deleted or has expired."""
        return bool(self._live_siblings())

    @property
    def siblings(self) -> tuple[Version, ...]:
        """Each current `Version`, ordered by dot. Empty if the key is not found."""
        live = self._live_siblings()
        if not live:
            return ()
        stored = self._decoded_object()
        context = stored.context
        first = live[0]
        has_one_actor = len(context.vector) == 1 and not context.detached
        if has_one_actor and len(live) == 1 and type(first.tail) is int:
            # This is the most common case, and its clock needs no folding.
            node, _ = split_actor(first.actor)
            clock = [(node, context.vector[0][1])]
            return (Version(first.value, False, clock, (node, first.counter)),)
        clock = fold_version(context)
        return tuple(
            _combine(stored, item.tail.kind, has_values=self._has_values)
            if type(item.tail) is TypedTail
            else make_version(item.value, clock, fold_dot(item.dot, context), item.expires_ms)
            for item in live
        )

    @property
    def values(self) -> tuple[bytes | None, ...]:
        """The value of each version in `siblings`, with None for a tombstone.

        Raises:
            `WrongTypeError`: One of the versions is a set.
        """
        return tuple(
            self._typed_value(sibling) if type(sibling.tail) is TypedTail else sibling.value
            for sibling in self._live_siblings()
        )

    @property
    def expires_ms(self) -> int | None:
        """The Unix time in milliseconds at which the key's last value expires, or None if the key
        is not found or has a permanent value. Pass it to the `put` that resolves the siblings.
        """
        return latest_expiry(version.expires_ms for version in self.siblings if not version.deleted)

    @property
    def value(self) -> bytes | None:
        """The key's only value, or None if the key is not found. A counter's total is in decimal.

        Raises:
            `WrongTypeError`: The key holds a set.
            `ConflictError`: The key has siblings.
        """
        live = self._live_siblings()
        if len(live) > 1:
            raise self._conflict_error()
        if not live:
            return None
        sibling = live[0]
        return self._typed_value(sibling) if type(sibling.tail) is TypedTail else sibling.value

    @property
    def type(self) -> DataType | None:
        """The data type: `"value"`, `"counter"` or `"set"`, or None for siblings of several types.

        A key that is not found has the type `"value"`.
        """
        kinds = {sibling.type for sibling in self._live_siblings()} or {ValueType.VALUE}
        return TYPE_NAMES[kinds.pop()] if len(kinds) == 1 else None

    @property
    def total(self) -> int:
        """The total of a counter, or the integer in a linearizable key. 0 if the key is not found.

        Raises:
            `WrongTypeError`: The key holds anything else.
        """
        if self.revision and (total := parse_integer(self.value or b"")) is not None:
            return total
        return total_of(self._siblings_of_type(ValueType.COUNTER))

    @property
    def elements(self) -> tuple[bytes, ...]:
        """The sorted elements of a set. Empty if the key is not found.

        Raises:
            `WrongTypeError`: The key holds another type.
        """
        return tuple(sorted(elements_of(self._siblings_of_type(ValueType.SET))))

    @property
    def revision(self) -> int | None:
        """The revision of a linearizable key, which is 0 if it is not found. None on other keys."""
        live = self._live_siblings()
        if live and live[0].actor == REVISION_ACTOR:
            return live[0].counter
        return 0 if self._is_linearizable else None

    @property
    def written_ms(self) -> dict[tuple[str, int], int]:
        """The wall-clock time of each write in Unix milliseconds, by dot.

        Available for `Client.scan(conflicts_only=True)` and `Batch.get(lists=True)`. Writes whose
        time the nodes have not retained are omitted.
        """
        context = self._decoded_object().context
        entries = (self.explanation or {}).get("written_ms", ())
        return {fold_dot(Dot(actor, count), context): at_ms for actor, count, at_ms in entries}

    @property
    def context(self) -> str:
        """The opaque causal context to pass to a write. It covers exactly these versions."""
        return self._token(self._decoded_object().context)

    def context_except(self, data_type: DataType) -> str:
        """Return a causal context that covers all versions except those of `data_type`.

        A delete with this context resolves a conflict between types by keeping only `data_type`,
        which is `"counter"` or `"set"`.
        """
        stored = self._decoded_object()
        first_kept: dict[str, int] = {}
        for sibling in stored.siblings:  # They are sorted by dot.
            if TYPE_NAMES[sibling.type] == data_type:
                first_kept.setdefault(sibling.actor, sibling.counter)
        vector = [
            (actor, limited, at_ms)
            for actor, counter, at_ms in stored.context.vector
            if (limited := min(counter, first_kept.get(actor, counter + 1) - 1))
        ]
        others = [sibling for sibling in stored.siblings if TYPE_NAMES[sibling.type] != data_type]
        return self._token(_add_dots(CausalContext(tuple(vector)), others, stored))

    def to_json(self) -> dict[str, Any]:
        """Return the dict that `kvctl get -o json` prints (see `kvctl help json get`)."""
        document: dict[str, Any] = {
            "key": self.text,
            "found": self.found,
            "type": self.type if self.found else None,
            "siblings": [version.to_json() for version in self.siblings],
            "context": self.context,
            "coordinator": self.coordinator,
            "replied": list(self.replied),
            "degraded": self.degraded,
        }
        if (revision := self.revision) is not None:
            document["revision"] = revision
        if self.failover_dc is not None:
            document["failover_dc"] = self.failover_dc
        if self.possibly_stale:
            document["possibly_stale"] = True
            document["missing_primaries"] = list(self.missing_primaries)
        if self.explanation is not None:
            document["explanation"] = self.explanation
        return document

    def __repr__(self) -> str:
        return f"GetResult({self.text!r}, {len(self._live_siblings())} versions)"

    def _token(self, context: CausalContext) -> str:
        return token_to_text(self._binary_token(context))

    def _binary_token(self, context: CausalContext) -> bytes:
        return encode_token(encode_context(context), cluster_id=self._cluster_id, key=self.key)

    def _conflict_error(self) -> ConflictError:
        return ConflictError(
            f"key '{self.text}' has {len(self._live_siblings())} conflicting versions",
            hint=Advice(
                "run {} to view and resolve them", command_arguments("resolve", [self.text])
            ),
        )

    def _typed_value(self, representative: Sibling) -> bytes:
        if not self._has_values:
            return b""
        if representative.type is ValueType.SET:
            raise _set_as_value_error(f"key '{self.text}'")
        return b"%d" % total_of(self._decoded_object().siblings)

    def _siblings_of_type(self, kind: ValueType) -> Sequence[Sibling]:
        """Return the stored siblings, or raise an error unless the key is missing or of `kind`."""
        if not self._has_values:
            raise InvalidRequestError("a keys-only scan does not fetch values")
        if len(self._live_siblings()) > 1:
            raise self._conflict_error()
        if self.found and self.type != TYPE_NAMES[kind]:
            held = ValueType(TYPE_NAMES.index(self.type))
            raise WrongTypeError(f"key '{self.text}' holds a {held.label}, not a {kind.label}")
        return self._decoded_object().siblings

    def _decoded_object(self) -> StoredObject:
        if self._stored is None:
            self._stored = decode_object(self._content) if self._content else EMPTY_OBJECT
        return self._stored

    def _live_siblings(self) -> tuple[Sibling, ...]:
        """Return one sibling per write, ordered by dot, or () for a deleted key."""
        if self._live is None:
            stored = self._decoded_object()
            live = stored.versions
            if len(live) > 1:
                # Sort by the displayed dot, so that the order is the same after a restore.
                live = tuple(
                    sorted(live, key=lambda sibling: fold_dot(sibling.dot, stored.context))
                )
            self._live = live
        return self._live


def plain_value(result: object) -> bytes | None:
    """Return the value of a `GetResult` that holds one plain value without an expiry, or None.

    Listings use this to skip building `siblings`, whose clocks they do not print. HOT PATH.
    """
    if type(result) is not GetResult:
        return None
    live = result._live_siblings()
    return live[0].value if len(live) == 1 and type(live[0].tail) is int else None


def binary_context(result: GetResult) -> bytes:
    """Return `GetResult.context` in the form that a request carries, which needs no validation."""
    return result._binary_token(result._decoded_object().context)


def cover_requests(result: GetResult, context: str, requests: Container[tuple[int, int]]) -> str:
    """Return `context`, extended to cover each version in `result` that one of `requests` wrote."""
    seen = decode_token(token_from_text(context), cluster_id=result._cluster_id, key=result.key)
    stored = result._decoded_object()
    written = [sibling for sibling in stored.siblings if sibling.request in requests]
    return result._token(_add_dots(seen, written, stored))


def _add_dots(
    context: CausalContext, siblings: Sequence[Sibling], stored: StoredObject
) -> CausalContext:
    """Return `context` with the dots of some of an object's siblings, and their timestamps."""
    entries = (*stored.context.detached, *stored.context.vector)
    stamps_ms = {actor: at_ms for actor, _, at_ms in entries}
    dots = tuple((item.actor, item.counter, stamps_ms[item.actor]) for item in siblings)
    return context.union(CausalContext((), dots))


def stored_object(result: GetResult) -> StoredObject:
    """Return the object behind a read with `lists=True`, which also reveals a deleted register."""
    for actor, counter, at_ms in (result.explanation or {}).get("written_ms", ()):
        if actor == REVISION_ACTOR and counter and not result.found:
            return StoredObject(CausalContext(((actor, counter, at_ms),)))
    return result._decoded_object()


class KeyOnlyResult(GetResult):
    """An entry of a keys-only scan, whose versions have empty values."""

    _has_values = False

    @property
    def found(self) -> bool:
        """Always True, because nodes omit deleted keys from a scan."""
        return True


class PutResult:
    """The result of a put or delete that reached its write quorum."""

    revision: int | None = None
    """The revision of a write to a linearizable key, or None on other keys. It grows with every
    write to the key, even across deletes, so it can serve as a fencing token.
    """
    was_absent: bool = False
    """Whether this is a delete of a key that is known to have had no value."""
    failover_dc: str | None = None
    """The data center that acknowledged a write at level `local` in place of the client's own, or
    None. Reads in the client's data center can miss such a write until it has been replicated.
    """

    def __init__(
        self, key: bytes, reply: PutDone, *, cluster_id: str, failover_dc: str | None = None
    ) -> None:
        if reply.revision:
            self.revision = reply.revision
        self.key = key
        """The key as UTF-8 bytes."""
        self.siblings = reply.siblings
        """Number of versions that the coordinator holds after the write. More than 1 is a conflict.
        """
        self.coordinator = reply.coordinator
        """Name of the node that coordinated the write and assigned its dot."""
        self.acked = reply.acked
        """Names of the nodes that had durably stored the write when it was acknowledged."""
        self.hinted = reply.hinted
        """Maps each node that stored a hint to the primary replica that the hint is for."""
        self.degraded = reply.degraded
        """Whether at least one primary replica missed the write."""
        self.away = reply.away
        """Maps each primary replica that missed the write to the node chosen to store its hint.
        Empty if the reply omits this information.
        """
        self.was_absent = reply.was_absent
        self.failover_dc = failover_dc
        self._context = reply.context
        self._cluster_id = cluster_id

    @property
    def text(self) -> str:
        """The key as a string."""
        return self.key.decode("utf-8")

    @property
    def version(self) -> list[tuple[str, int]]:
        """The vector clock of the write: (node, counter) pairs, sorted by node."""
        return fold_version(decode_context(self._context))

    @property
    def context(self) -> str:
        """The opaque causal context for the next write.

        It covers this write and every version that this write's own context covered.
        """
        token = encode_token(self._context, cluster_id=self._cluster_id, key=self.key)
        return token_to_text(token)

    def to_json(self) -> dict[str, Any]:
        """Return the dict that `kvctl put -o json` prints (see `kvctl help json put`)."""
        return {
            "key": self.text,
            "context": self.context,
            "version": [list(entry) for entry in self.version],
            "siblings": self.siblings,
            "coordinator": self.coordinator,
            "acked": list(self.acked),
            "hinted": dict(self.hinted),
            "degraded": self.degraded,
            **({} if self.revision is None else {"revision": self.revision}),
            **({} if self.failover_dc is None else {"failover_dc": self.failover_dc}),
        }

    def __repr__(self) -> str:
        return f"PutResult({self.text!r}, acked by {', '.join(self.acked)})"


class RetriedPutResult(PutResult):
    """The result of a write that an earlier attempt may have stored on other replicas.

    Its `version` need not cover the versions that were superseded there.
    """


class IncrementResult(PutResult):
    """The result of `Client.increment`."""

    def __init__(
        self, key: bytes, reply: PutDone, *, cluster_id: str, failover_dc: str | None = None
    ) -> None:
        super().__init__(key, reply, cluster_id=cluster_id, failover_dc=failover_dc)
        self.total = int(reply.result)
        """The total after the increment. Unless the key is linearizable, it can miss concurrent
        increments, so two clients can receive the same total.
        """

    def to_json(self) -> dict[str, Any]:
        """Return the dict that `kvctl incr -o json` prints: that of a put, with `total`."""
        return {**super().to_json(), "total": self.total}

    def __repr__(self) -> str:
        return f"IncrementResult({self.text!r}, total {self.total})"


class SetResult(PutResult):
    """The result of `Client.set_add` or `set_remove`."""

    def __init__(
        self, key: bytes, reply: PutDone, *, cluster_id: str, failover_dc: str | None = None
    ) -> None:
        super().__init__(key, reply, cluster_id=cluster_id, failover_dc=failover_dc)
        self.changed = int(reply.result)
        """Number of elements actually added or removed, as far as the coordinator knows."""

    def to_json(self) -> dict[str, Any]:
        """Return the dict that `kvctl set add -o json` prints: that of a put, with `changed`."""
        return {**super().to_json(), "changed": self.changed}

    def __repr__(self) -> str:
        return f"SetResult({self.text!r}, {self.changed} changed)"
