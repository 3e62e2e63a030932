"""Which functions of `sim.run` are passed a kvctl client."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from functools import partial
from inspect import Parameter

from kvctl.extensions.simulate.timeline.locations import is_redis_client


def signature_of(function: Callable[..., object]) -> inspect.Signature:
    """Return the signature of a user's function, whose annotations may name undefined types."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def expects_client(function: Callable[..., object], *, has_redis: bool) -> bool:
    """Return whether a function's first unbound parameter expects a client."""
    target = function.func if isinstance(function, partial) else function
    if is_redis_client(getattr(target, "__module__", None) or ""):
        return False
    try:
        signature = signature_of(function)
        (name,) = signature.bind_partial(None).arguments
    except TypeError, ValueError:
        return False
    parameter = signature.parameters[name]
    if parameter.kind is Parameter.VAR_POSITIONAL and isinstance(function, partial):
        # If the partial has positional arguments, add a client to `*args` only for a wrapper, whose
        # inner function may expect one. In a Redis test, a method never gets one in this way,
        # because it is probably a library's, such as Celery's `task.delay`.
        is_library_call = has_redis and inspect.ismethod(target)
        if function.args and (is_library_call or not _is_wrapper(target)):
            return False
    if has_redis and parameter.default is not Parameter.empty:
        # A default such as `ttl=None` or `client=web` is not meant for kvctl's client.
        return name == "client" and parameter.default is None
    return parameter.default is Parameter.empty or parameter.default is None or name == "client"


def _is_wrapper(function: Callable[..., object]) -> bool:
    """Return whether a function may forward `*args` to one whose parameters are unknown."""
    first, *others = signature_of(function).parameters.values()
    return first.kind is Parameter.VAR_POSITIONAL and (
        first.name == "args" or any(other.kind is Parameter.VAR_KEYWORD for other in others)
    )
