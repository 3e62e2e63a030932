"""The single-key operations: their options, and the validation that every engine shares.

An option is declared once, as a field of a `TypedDict` with an entry in that class's docstring.
Methods take `**options: Unpack[...]`, which shows the options to type checkers, and
`Operation.document` expands them for `help()`, `inspect.signature` and the manual. The dict then
travels unchanged to the engine's client, which validates it and encodes it.

An option's default is None, or False for a flag, unless its `Operation` specifies another.
"""

import inspect
import re
from annotationlib import get_annotations
from collections.abc import Callable, Mapping, Sequence
from numbers import Integral
from typing import Any, TypedDict

from kvctl.client.expiry import Expiry, parse_expiry
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError

AnyOptions = Mapping[str, Any]
"""The options of any operation, as they were passed."""
REVISION_MAX = (1 << 63) - 1


class CommonOptions(TypedDict, total=False):
    """The options of every operation.

    Args:
        mode: `"sloppy"` counts fallback nodes toward W, and toward R if they have the key.
            `"strict"` counts only primary replicas. Defaults to the cluster's setting.
        level: Consistency level to use instead of `r` or `w`: `"local"`, `"quorum"` or
            `"each"`.
        via: Name of the node to send the request to. By default, the client chooses.
        timeout_s: Timeout in seconds, including retries. Defaults to the client's timeout.
    """

    mode: str | None
    level: str | None
    via: str | None
    timeout_s: float | None


class GetOptions(CommonOptions, total=False):
    """The options of `Client.get`.

    Args:
        r: Read quorum: the number of replicas that must respond, from 1 to N, or `"one"`,
            `"quorum"` or `"all"`. Defaults to the client's consistency level if it has one,
            and otherwise to the cluster's setting.
        repair: When read repair updates stale replicas. `"async"` repairs them after the
            response. `"blocking"` first waits until N-R+1 replicas have the result, which makes
            reads monotonic. `"none"` leaves them stale. A linearizable key ignores this option,
            because its Paxos read may have to write.
        explain: Include each replica's response in `GetResult.explanation`.
        allow_stale: If no node can reach a read quorum, return the value on the reachable
            primary replicas, and set `GetResult.possibly_stale`. If they have no value, the
            read still fails. It never applies to strict mode, R = N, `via`, blocking repair or
            a linearizable key. Defaults to the client's setting, and then to the cluster's.
    """

    r: Quorum | None
    repair: str
    explain: bool
    allow_stale: bool | None


class WriteOptions(CommonOptions, total=False):
    """The options of `Client.delete`.

    Args:
        w: Write quorum: the number of replicas that must acknowledge, from 1 to N, or
            `"one"`, `"quorum"` or `"all"`. Defaults to the client's consistency level if it
            has one, and otherwise to the cluster's setting.
        context: Causal context from an earlier `get` or `put` of this key. The write
            replaces only the versions that the context covers.
        blind: Replace nothing, and keep all existing versions as siblings. Cannot be
            combined with `context`.
        if_revision: Write only if the key has this revision, which is 0 if it does not exist.
            Like every condition, this needs a linearizable key.
        if_value: Write only if the key has this value.
    """

    w: Quorum | None
    context: str | None
    blind: bool
    if_revision: int | None
    if_value: bytes | str | None


class PutOptions(WriteOptions, total=False):
    """The options of `Client.put`.

    Args:
        ttl_s: Seconds until the value expires, counted from the start of the request. By
            default, the value never expires, even if the one that it replaces had an expiry.
        expires_ms: Unix time in milliseconds at which the value expires, instead of `ttl_s`.
            A time in the past is allowed, and the value is then never visible.
        if_absent: Write only if the key does not exist.
    """

    ttl_s: float | None
    expires_ms: int | None
    if_absent: bool


class UpdateOptions(CommonOptions, total=False):
    """The options of `Client.increment`, `set_add` and `set_remove`.

    Args:
        w: Write quorum, as in `put`.
        ttl_s: Seconds until the key expires, if this update creates it. An existing key keeps
            its expiry.
        expires_ms: Unix time in milliseconds at which the key expires, instead of `ttl_s`.
    """

    w: Quorum | None
    ttl_s: float | None
    expires_ms: int | None


def _check_get(options: AnyOptions) -> None:
    repair = options.get("repair", "async")
    if not isinstance(repair, str) or repair not in ("async", "blocking", "none"):
        raise InvalidRequestError(f"`repair` must be async, blocking or none, not {repair!r}")
    check_allow_stale(options.get("allow_stale"))


def check_allow_stale(allow_stale: object) -> None:
    """Raise `InvalidRequestError` for a value such as "false", which would count as true."""
    if not isinstance(allow_stale, bool | None):
        raise wrong_type_error(allow_stale, "`allow_stale` must be True, False or None")


def reject_allow_stale(allow_stale: object) -> None:
    """Raise `InvalidRequestError` unless the option is off, as any other engine requires."""
    check_allow_stale(allow_stale)
    if allow_stale:
        raise InvalidRequestError("only the built-in engine supports `allow_stale`")


def _check_write(options: AnyOptions) -> None:
    if options.get("context") is not None and options.get("blind"):
        raise InvalidRequestError(
            "a blind put overwrites nothing, so it cannot take a causal context",
            hint="pass either `context` or `blind`, not both",
        )
    if has_condition(options):
        _check_condition(options)


def has_condition(options: AnyOptions) -> bool:
    """Return whether the options make a write conditional."""
    return (
        options.get("if_revision") is not None
        or options.get("if_value") is not None
        or bool(options.get("if_absent"))
    )


def _check_condition(options: AnyOptions) -> None:
    revision, has_value = options.get("if_revision"), options.get("if_value") is not None
    if options.get("context") is not None or options.get("blind"):
        raise InvalidRequestError(
            "a conditional write cannot be blind or have a causal context",
            hint="keep only the condition",
        )
    if revision is not None:
        if isinstance(revision, bool) or not isinstance(revision, Integral):
            raise wrong_type_error(revision, "`if_revision` must be an integer")
        if not 0 <= int(revision) <= REVISION_MAX:
            raise InvalidRequestError(f"a revision must be between 0 and {REVISION_MAX}")
    requires_absence = options.get("if_absent") or revision == 0
    if requires_absence and (revision or has_value):
        raise InvalidRequestError(
            "the conditions contradict each other: a key that does not exist has no value, and "
            "its revision is 0",
            hint="keep only one of the conditions",
        )


def requested_expiry(options: AnyOptions) -> Expiry | None:
    """Return a write's expiry, or None if it has none. Raises `InvalidRequestError`."""
    ttl_s, expires_ms = options.get("ttl_s"), options.get("expires_ms")
    return None if ttl_s is None and expires_ms is None else parse_expiry(ttl_s, expires_ms)


class Operation:
    """The definition of one operation, from which each client derives its method."""

    def __init__(
        self,
        name: str,
        groups: Sequence[type],
        check: Callable[[AnyOptions], None] | None = None,
        **defaults: object,
    ) -> None:
        """`groups` is the operation's `TypedDict`, followed by the ones that it inherits from."""
        self.name = name
        self._check = check
        self._docs = "".join(
            (group.__doc__ or "").partition("Args:")[2].rstrip() for group in groups
        )
        fields = [get_annotations(group) for group in groups]
        self._types = {
            option: annotation
            for group, base in zip(fields, [*fields[1:], {}], strict=True)
            for option, annotation in group.items()
            if option not in base
        }
        self.defaults: dict[str, object] = {
            option: defaults.get(option, False if annotation is bool else None)
            for option, annotation in self._types.items()
        }
        """The default value of each option."""
        self._names = frozenset(self.defaults)

    def validate(self, options: AnyOptions) -> None:
        """Apply the rules that need no knowledge of the cluster. HOT PATH.

        Raises `TypeError` for an unknown option, as Python would, and `InvalidRequestError` for an
        invalid value or combination.
        """
        if not self._names.issuperset(options):
            unknown = min(options.keys() - self.defaults.keys())
            raise TypeError(f"{self.name}() got an unexpected keyword argument {unknown!r}")
        if (via := options.get("via")) is not None and not isinstance(via, str):
            raise wrong_type_error(via, "`via` must be a node name")
        if self._check is not None:
            self._check(options)

    def document[MethodT: Callable[..., Any]](self, method: MethodT) -> MethodT:
        """Replace `**options` with the options in a method's signature and docstring.

        The method itself is returned, so calls cost nothing extra.
        """
        signature = inspect.signature(method)
        *declared, _ = signature.parameters.values()
        options = [
            inspect.Parameter(
                name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=self._types[name]
            )
            for name, default in self.defaults.items()
        ]
        vars(method)["__signature__"] = signature.replace(parameters=[*declared, *options])
        method.__doc__ = method.__doc__ and re.sub(
            r"\n( +)\*\*options:.*", self._indented_docs, method.__doc__
        )
        return method

    def _indented_docs(self, placeholder: re.Match[str]) -> str:
        margin = self._docs[: len(self._docs) - len(self._docs.lstrip())]
        return self._docs.replace(margin, f"\n{placeholder[1]}")


GET = Operation("get", (GetOptions, CommonOptions), _check_get, repair="async")
PUT = Operation("put", (PutOptions, WriteOptions, CommonOptions), _check_write)
DELETE = Operation("delete", (WriteOptions, CommonOptions), _check_write)
INCREMENT = Operation("increment", (UpdateOptions, CommonOptions))
SET_ADD = Operation("set_add", (UpdateOptions, CommonOptions))
SET_REMOVE = Operation("set_remove", (UpdateOptions, CommonOptions))


class Support:
    """The operations and options that a store other than the built-in one implements.

    Everything else is rejected, so a new option is never silently ignored.
    """

    def __init__(
        self,
        store: str,
        options: Mapping[Operation, str],
        error: type[InvalidRequestError] = InvalidRequestError,
    ) -> None:
        """`options` lists the names of each supported operation's options, separated by spaces."""
        self._store = store
        self._options = {operation: set(names.split()) for operation, names in options.items()}
        self._error = error

    def validate(self, operation: Operation, options: AnyOptions) -> None:
        """Validate a request as `Operation.validate` does, and check that it is supported."""
        operation.validate(options)
        if operation not in self._options:
            raise self._error(f"{self._store} does not support `{operation.name}`")
        for name, value in options.items():
            is_off = value == operation.defaults[name] or (name == "allow_stale" and not value)
            if not is_off and name not in self._options[operation]:
                raise self._error(f"{self._store} does not support `{name}` in `{operation.name}`")


def wrong_type_error(value: object, requirement: str, hint: str = "") -> InvalidRequestError:
    """Return the error for an argument whose type violates `requirement`."""
    return InvalidRequestError(f"{requirement}, not {type(value).__name__}", hint=hint)
