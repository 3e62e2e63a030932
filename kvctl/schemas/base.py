"""What all documents have in common: their base class, and the texts below their fields.

Python keeps no docstrings of fields, so they are read from the source file.
"""

from __future__ import annotations

import ast
import functools
import inspect
import sys
from typing import NamedTuple, Self

import msgspec


class Document(msgspec.Struct, forbid_unknown_fields=True):
    """A JSON object that a command prints, with exactly these fields in this order.

    All fields are always there, except those whose default is `msgspec.UNSET`.
    """

    @classmethod
    def from_report(cls, report: Document) -> Self:
        """What is printed of a report that knows more."""
        return msgspec.convert(report, cls, from_attributes=True)


def class_definition(one: type) -> ast.ClassDef:
    """A class of a module's outermost level, as its code has it."""
    return _classes_of(one.__module__)[one.__name__]


@functools.cache
def _classes_of(module: str) -> dict[str, ast.ClassDef]:
    tree = ast.parse(inspect.getsource(sys.modules[module]))
    return {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}


class Field(NamedTuple):
    """One field, as the code has it."""

    name: str
    """As it is written in a document or a file."""
    kind: str
    default: str
    about: str


def fields_of(struct: type) -> list[Field]:
    """All fields, those of the classes it is made from first."""
    fields: dict[str, Field] = {}
    for each in reversed(struct.__mro__):
        if hasattr(each, "__struct_fields__") and each.__module__.startswith("kvctl"):
            fields.update((field.name, field) for field in _own_fields(each))
    return list(fields.values())


def _own_fields(struct: type) -> list[Field]:
    body = class_definition(struct).body
    written = {one.name: one.encode_name for one in msgspec.structs.fields(struct)}
    found = []
    for place, node in enumerate(body):
        if not isinstance(node, ast.AnnAssign) or not isinstance(node.target, ast.Name):
            continue
        if "ClassVar" in ast.unparse(node.annotation):
            continue
        following = body[place + 1 : place + 2]
        default = "" if node.value is None else ast.unparse(node.value)
        found.append(
            Field(
                written[node.target.id],
                ast.unparse(node.annotation),
                "" if default == "UNSET" else default,
                _text_of(following),
            )
        )
    return found


def _text_of(nodes: list[ast.stmt]) -> str:
    """The sentence, if it is one."""
    for node in nodes:
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            return " ".join(str(node.value.value).split())
    return ""
