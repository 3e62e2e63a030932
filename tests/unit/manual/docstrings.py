"""Reads the signatures, docstrings and members that the API reference is built from."""

import ast
import inspect
import re
import textwrap
from annotationlib import Format, get_annotations
from collections.abc import Callable, Collection, Iterable
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple, Unpack, get_args, get_origin

from kvctl.schemas.base import class_definition

_SIGNATURE_WIDTH = 78
_LIST_SECTIONS = ("Args:", "Raises:")


class Docstring(NamedTuple):
    """A Google-style docstring, with each paragraph and entry joined into one line."""

    paragraphs: list[str]
    arguments: list[tuple[str, str]]
    """The name and description of each argument."""
    result: str
    """A sentence that starts with "Returns" or "Yields", or ""."""
    errors: list[tuple[str, str]]


class Member(NamedTuple):
    """An attribute, property or method that a class defines."""

    name: str
    text: str
    function: Callable | None = None
    """The function, if the member is a method."""


def parse(docstring: str | None) -> Docstring:
    paragraphs, arguments, errors, result = [], [], [], ""
    for paragraph in inspect.cleandoc(docstring or "").split("\n\n"):
        heading, _, body = paragraph.partition("\n")
        if heading in _LIST_SECTIONS:
            entries = errors if heading == "Raises:" else arguments
            for entry in re.split(r"\n(?= {4}\S)", body):
                name, _, text = _one_line(entry).partition(": ")
                entries.append((name.strip("`"), text))
        elif heading in ("Returns:", "Yields:"):
            result = f"{heading[:-1]} {lowercase_first(_one_line(body))}"
        elif paragraph.startswith("    "):
            paragraphs.append(paragraph)
        elif paragraph:
            paragraphs.append("\n".join(map(_one_line, re.split(r"\n(?=\* )", paragraph))))
    return Docstring(paragraphs, arguments, result, errors)


def lowercase_first(sentence: str) -> str:
    """Lowercase the first word, unless it is an acronym or a proper name."""
    is_name = re.match(r"[A-Z]\w*[A-Z]|Cassandra|Redis|None|True|False", sentence)
    return sentence if is_name else sentence[:1].lower() + sentence[1:]


def own_members(cls: type, *, instance_attributes: bool) -> list[Member]:
    """Return the members that `cls` itself defines. An undocumented one has an empty `text`.

    With `instance_attributes`, this includes the attributes that the constructor documents.
    """
    body = class_definition(cls).body
    members = {member.name: member for member in _attributes(body)}
    for name, member in vars(cls).items():
        function = getattr(member, "__func__", member)
        if isinstance(member, property | cached_property):
            members[name] = Member(name, member.__doc__ or "")
        elif inspect.isfunction(function) and function.__name__ == name:  # not an alias
            members[name] = Member(name, inspect.getdoc(getattr(cls, name)) or "", function)
    for statement in body:
        if instance_attributes and getattr(statement, "name", "") == "__init__":
            members |= {item.name: item for item in _attributes(statement.body) if item.text}
    return [member for name, member in members.items() if not name.startswith("_")]


def signature(
    name: str, function: Callable, untyped: Collection[str] = (), *, expand_options: bool = True
) -> str:
    """Return the signature as an indented code block, without the types of the `untyped` arguments.

    With `expand_options`, the fields of `**options: Unpack[...]` are listed as keyword arguments.
    """
    declared = inspect.signature(function)
    in_source = get_annotations(function, format=Format.STRING)
    types = source_types(function)
    parameters = []
    for item in declared.parameters.values():
        if item.name in ("self", "cls"):
            continue
        if not expand_options and item.name not in in_source:
            parameters.append("**options")
            break
        if item.kind is item.KEYWORD_ONLY and not any(text[0] == "*" for text in parameters):
            parameters.append("*")
        parameters.append(_parameter(item, None if item.name in untyped else types[item.name]))
    result = "" if function.__name__ == "__init__" else f"-> {types['return']}"
    prefix = "async " if inspect.iscoroutinefunction(function) else ""
    # Lines break only between parameters, and before the return type.
    call = f"{prefix}{name}(" + ",\n".join(parameters) + ")"
    words = [word.replace(" ", "\0") for word in (*call.splitlines(), result)]
    lines = textwrap.wrap(
        " ".join(words),
        _SIGNATURE_WIDTH,
        initial_indent=" " * 4,
        subsequent_indent=" " * 8,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(lines).replace("\0", " ")


def source_types(function: Callable) -> dict[str, str]:
    """Return the annotations of a function and of its `Unpack` options, as they were written."""
    types = get_annotations(function, format=Format.STRING)
    unpacked = get_annotations(function).get("options")
    if get_origin(unpacked) is Unpack:
        types |= get_annotations(get_args(unpacked)[0], format=Format.STRING)
    return types


def _parameter(item: inspect.Parameter, annotation: str | None) -> str:
    text = str(item.replace(annotation=item.empty, default=item.empty))
    if annotation:
        text += f": {annotation}"
    if item.default is item.empty:
        return text
    kind = type(item.default)
    default = repr(item.default) if kind.__module__ == "builtins" else f"{kind.__name__}()"
    return f"{text} = {default}" if annotation else f"{text}={default}"


def code_list(names: Iterable[str]) -> str:
    """Join names as in "`a`, `b` and `c`"."""
    *others, final = (f"`{name}`" for name in names)
    return f"{', '.join(others)} and {final}" if others else final


def _attributes(body: list[ast.stmt]) -> list[Member]:
    """Return the names that `body` assigns or annotates, each with the docstring that follows."""
    members = []
    for statement, following in pairwise([*body, None]):
        target = getattr(statement, "target", None) or getattr(statement, "targets", [None])[0]
        name = getattr(target, "id", None) or getattr(target, "attr", None)
        is_docstring = isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant)
        if name and (is_docstring or isinstance(statement, ast.AnnAssign)):
            members.append(Member(name, following.value.value if is_docstring else ""))
    return members


def _one_line(text: str) -> str:
    return " ".join(text.split())
