"""An in-memory client with scripted failures, which records every call."""

from collections.abc import Callable, Iterator, Sequence
from types import SimpleNamespace
from typing import Any

from kvctl.client import GetResult, PutResult
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    encode_context,
    encode_object,
    put_version,
)
from kvctl_node.errors import InvalidRequestError, StoreError, TooLargeError
from kvctl_node.protocol.client_messages import PutDone

CLUSTER_ID = "c" * 32
EMPTY_CONTEXT = CausalContext()
OnDone = Callable[[Any], None]


def stored_object(
    *values: bytes | None, actor: str = "n1#1", expires_ms: Sequence[int | None] = ()
) -> StoredObject:
    """Return an object with one sibling per value, as if each had been written blindly."""
    result = EMPTY_OBJECT
    for value, expiry in zip(values, expires_ms or [None] * len(values), strict=True):
        result = put_version(
            result, value, actor=actor, seen=EMPTY_CONTEXT, stamp_ms=1, expires_ms=expiry
        )[0]
    return result


VALUE_BYTES_MAX = 1024 * 1024
SIBLINGS_MAX = 4
REPLICAS = 3


class FakeClient:
    """An in-memory store. Requests for a key in `failures` raise that key's error."""

    def __init__(self) -> None:
        self.objects: dict[str, StoredObject] = {}
        self.failures: dict[str, StoreError] = {}
        self.away: dict[str, str] = {}
        """The hint holder for each unreachable replica, included in every write response."""
        self.rejected_values: dict[bytes, StoreError] = {}
        self.calls: list[tuple[str, str, dict[str, Any]]] = []
        self.connected: dict[str, Any] = {}
        self.usual_in_flight = 500
        self.closed = False

    def connect(self, cluster: str | None = None, **options: Any) -> FakeClient:
        self.connected = {"cluster": cluster, **options}
        return self

    def __enter__(self) -> FakeClient:
        return self

    def __exit__(self, *exception: object) -> None:
        self.closed = True

    def check_replicas(self, *, r: int | None, w: int | None) -> None:
        if max(r or 0, w or 0) > REPLICAS:
            raise InvalidRequestError(f"that is more than N={REPLICAS}.")

    def get(self, key: str | bytes, **options: Any) -> GetResult:
        text = self._record("get", key, options)
        found = self.objects.get(text)
        return GetResult(
            text.encode(),
            b"" if found is None else encode_object(found),
            cluster_id=CLUSTER_ID,
            coordinator="n1",
            replied=("n1", "n2"),
        )

    def put(self, key: str | bytes, value: bytes | str, **options: Any) -> PutResult:
        content = value.encode() if isinstance(value, str) else value
        return self._write("put", key, content, options)

    def delete(self, key: str | bytes, **options: Any) -> PutResult:
        return self._write("delete", key, None, options)

    def _write(
        self, call: str, key: str | bytes, value: bytes | None, options: dict[str, Any]
    ) -> PutResult:
        text = self._record(call, key, {"value": value, **options})
        if value is not None and value in self.rejected_values:
            raise self.rejected_values[value]
        before = self.objects.get(text, EMPTY_OBJECT)
        seen = EMPTY_CONTEXT if options.get("blind") else before.context
        after = put_version(before, value, actor="n1#1", seen=seen, stamp_ms=1)[0]
        self.objects[text] = after
        reply = PutDone(
            id=1,
            context=encode_context(after.context),
            siblings=len(after.siblings),
            coordinator="n1",
            acked=("n1", "n2"),
            hinted={"n4": "n3"},
            away=self.away,
        )
        return PutResult(text.encode(), reply, cluster_id=CLUSTER_ID)

    def scan(self, prefix: str | bytes = "", **options: Any) -> Iterator[GetResult]:
        start = self._record("scan", prefix, options)
        for key in sorted(self.objects):
            result = self.get(key)
            if not key.startswith(start) or not result.found:
                continue
            if not options.get("conflicts_only") or len(result.siblings) > 1:
                yield result

    def batch(self, in_flight: int, **options: Any) -> FakeBatch:
        self.calls.append(("batch", "", {"in_flight": in_flight, **options}))
        return FakeBatch(self)

    def calls_to(self, call: str) -> list[tuple[str, dict[str, Any]]]:
        """Return the (key, options) of each call to a method, in order."""
        return [(key, options) for name, key, options in self.calls if name == call]

    def _record(self, call: str, key: str | bytes, options: dict[str, Any]) -> str:
        text = key.decode() if isinstance(key, bytes) else key
        self.calls.append((call, text, options))
        if text in self.failures:
            raise self.failures[text]
        return text


class FakeBatch:
    """A batch that executes each request immediately."""

    def __init__(self, client: FakeClient) -> None:
        self._client = client

    def __enter__(self) -> FakeBatch:
        return self

    def __exit__(self, *exception: object) -> None:
        return None

    def check(self, key: str, value: bytes | None) -> None:
        if value is not None and len(value) > VALUE_BYTES_MAX:
            raise TooLargeError(f"the value has {len(value)} bytes.")

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        if len(values) > SIBLINGS_MAX:
            raise TooLargeError(f"the key would have {len(values)} siblings.")

    def put(
        self, key: str, value: bytes, *, on_done: OnDone, joins: bool = False, **options: Any
    ) -> None:
        self._submit(lambda: self._client.put(key, value, **options), key, on_done)

    def delete(self, key: str, *, on_done: OnDone, joins: bool = False, **options: Any) -> None:
        self._submit(lambda: self._client.delete(key, **options), key, on_done)

    @staticmethod
    def _submit(call: Callable[[], object], key: str, on_done: OnDone) -> None:
        error = None
        try:
            call()
        except StoreError as raised:
            error = raised
        on_done(SimpleNamespace(key=key.encode(), done=True, error=error))
