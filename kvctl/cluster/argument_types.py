"""Run-time checks of the arguments of the public cluster classes against their annotations.

Without them, `cluster.kill("n1", for_s="10s")` would kill the node and then fail with a `TypeError`
from deep inside kvctl. The checks are as lenient as Python itself: any value is a valid flag, an
integer is a valid float, any collection is a valid sequence, and a string is a valid path.
"""

import inspect
import os
from annotationlib import Format
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cache, wraps
from numbers import Integral, Real
from pathlib import Path
from types import NoneType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from kvctl_node.errors import InvalidRequestError

_SIMPLE_TYPES: dict[object, tuple[tuple[type, ...], str]] = {
    int: ((Integral,), "an integer"),
    float: ((Real,), "a number"),
    str: ((str,), "a string"),
    bytes: ((bytes, bytearray, memoryview), "bytes"),
    Path: ((str, os.PathLike), "a path"),
}
"""The accepted classes and the description of each annotation."""
_CLIENT_OPTIONS = ("timeout_s", "dc", "level", "remember", "allow_stale")
_REQUEST_OPTIONS = ("via", "r", "w", "mode")
"""The options of a request that are easily mistaken for those of a client."""


def check_argument_types[ClassT: type](
    *, except_in: Collection[str] = ()
) -> Callable[[ClassT], ClassT]:
    """Return a class decorator that checks the argument types of the constructor and public
    methods.

    An argument of the wrong type raises `InvalidRequestError`. `except_in` names the methods that
    convert and validate their arguments themselves.
    """

    def decorate(cls: ClassT) -> ClassT:
        check = cache(with_checked_arguments)  # An alias remains the same object as its method.
        for name, member in list(vars(cls).items()):
            is_public = name == "__init__" or not name.startswith("_")
            if is_public and inspect.isfunction(member) and name not in except_in:
                setattr(cls, name, check(member))
        return cls

    return decorate


def with_checked_arguments[**Arguments, Result](
    method: Callable[Arguments, Result],
) -> Callable[Arguments, Result]:
    """Decorate a function so that it checks the types of its arguments."""

    @wraps(method)
    def checked(*arguments: Any, **options: Any) -> Any:
        signature = _signature(method)
        try:
            bound = signature.bind(*arguments, **options)
        except TypeError as error:
            raise TypeError(f"{method.__qualname__}() {error}") from None
        for name, value in bound.arguments.items():
            bound.arguments[name] = _check_parameter(signature.parameters[name], value)
        return method(*bound.args, **bound.kwargs)

    return checked


@cache
def _signature(method: Callable[..., Any]) -> inspect.Signature:
    """Return a method's signature with evaluated annotations.

    A type that is imported only for type checkers stays a `ForwardRef`, which any value fits.
    """
    signature = inspect.signature(method, annotation_format=Format.FORWARDREF)
    hints = get_type_hints(method, format=Format.FORWARDREF)
    parameters = [
        parameter.replace(annotation=hints.get(name, Any))
        for name, parameter in signature.parameters.items()
    ]
    return signature.replace(parameters=parameters)


def _check_parameter(parameter: inspect.Parameter, value: Any) -> Any:
    """Return the value to pass for a parameter, or raise `InvalidRequestError`."""
    name, annotation = parameter.name, parameter.annotation
    if parameter.kind is parameter.VAR_POSITIONAL:
        for item in value:
            hint = "unpack the list with `*`" if isinstance(item, list | tuple | set) else ""
            check_type(item, annotation, f"each of `{name}`", hint)
    elif parameter.kind is parameter.VAR_KEYWORD:
        for option, item in value.items():
            check_type(item, annotation, f"`{option}`")
    elif value is None and parameter.default == "":
        return ""
    else:
        check_type(value, annotation, f"`{name}`")
        if isinstance(value, str | os.PathLike) and Path in _alternatives(annotation):
            return Path(value)
    return value


def check_client_options(method: str, options: Mapping[str, Any]) -> None:
    """Raise `TypeError`, as Python does, if `method` was given an option that clients lack."""
    for name, value in options.items():
        if name in _CLIENT_OPTIONS:
            continue
        if name in _REQUEST_OPTIONS:
            example = (
                f"put(key, value, w={value!r})" if name == "w" else f"get(key, {name}={value!r})"
            )
            advice = f"pass it to each request, as in `client.{example}`"
        else:
            advice = f"the options are {', '.join(_CLIENT_OPTIONS)}"
        raise TypeError(f"{method}() got an unexpected keyword argument {name!r}; {advice}")


def check_type(value: object, annotation: object, subject: str, hint: str = "") -> None:
    """Raise `InvalidRequestError`, naming `subject`, unless `value` fits `annotation`."""
    if not _fits(value, annotation):
        raise InvalidRequestError(
            f"{subject} must be {_describe(annotation)}, not {value!r:.80}", hint=hint
        )


def _alternatives(annotation: object) -> tuple[object, ...]:
    return get_args(annotation) if get_origin(annotation) is Union else (annotation,)


def _fits(value: object, annotation: object) -> bool:
    return any(_fits_exactly(value, alternative) for alternative in _alternatives(annotation))


def _fits_exactly(value: object, kind: object) -> bool:
    origin, parameters = get_origin(kind), get_args(kind)
    if kind in _SIMPLE_TYPES:
        return isinstance(value, _SIMPLE_TYPES[kind][0])
    if origin is Literal:
        return value in parameters
    if origin is Mapping:
        return isinstance(value, Mapping) and all(
            _fits(key, parameters[0]) and _fits(item, parameters[1]) for key, item in value.items()
        )
    if origin is Sequence:
        if isinstance(value, Collection):
            return all(_fits(item, parameters[0]) for item in value)
        return isinstance(value, Iterable)  # Checking the items would consume an iterator.
    if kind in (Any, bool) or not isinstance(kind, type):
        return True
    return isinstance(value, kind)


def _describe(annotation: object) -> str:
    descriptions = []
    for kind in _alternatives(annotation):
        origin, parameters = get_origin(kind), get_args(kind)
        if kind in _SIMPLE_TYPES:
            descriptions.append(_SIMPLE_TYPES[kind][1])
        elif origin is Literal:
            descriptions.extend(map(repr, parameters))
        elif origin in (Mapping, Sequence):
            names = ", ".join(getattr(parameter, "__name__", "...") for parameter in parameters)
            descriptions.append(f"a {'dict' if origin is Mapping else 'list'}[{names}]")
        elif kind is not NoneType:
            descriptions.append(f"an instance of {getattr(kind, '__name__', kind)}")
    return " or ".join(descriptions)
