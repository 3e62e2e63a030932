"""The base class of all JSON documents, and access to the docstrings of their fields.

Python does not retain attribute docstrings at runtime, so they are parsed from the source file.
"""

import ast
import functools
import inspect
import sys
from typing import NamedTuple, Self

import msgspec


class Document(msgspec.Struct, forbid_unknown_fields=True):
    """A JSON object that a command prints, with exactly the declared fields in order.

    Every field is always present unless its default is `msgspec.UNSET`.
    """

    @classmethod
    def from_report(cls, report: Document) -> Self:
        """Build a document from the matching attributes of a more detailed report."""
        values = {name: getattr(report, name, msgspec.UNSET) for name in cls.__struct_fields__}
        present = {name: value for name, value in values.items() if value is not msgspec.UNSET}
        return msgspec.convert(present, cls, from_attributes=True)


def class_definition(cls: type) -> ast.ClassDef:
    """Return the AST node that defines a module-level class."""
    return _module_classes(cls.__module__)[cls.__name__]


@functools.cache
def _module_classes(module: str) -> dict[str, ast.ClassDef]:
    tree = ast.parse(inspect.getsource(sys.modules[module]))
    return {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}


class FieldInfo(NamedTuple):
    """A Struct field as declared in the source code."""

    name: str
    """The serialized name, as it appears in a document or file."""
    annotation: str
    default: str
    description: str


def documented_fields(struct: type) -> list[FieldInfo]:
    """Return the fields of a Struct with their docstrings, starting with inherited fields."""
    fields: dict[str, FieldInfo] = {}
    for base in reversed(struct.__mro__):
        if hasattr(base, "__struct_fields__") and base.__module__.startswith("kvctl"):
            fields.update((field.name, field) for field in _own_fields(base))
    return list(fields.values())


def _own_fields(struct: type) -> list[FieldInfo]:
    body = class_definition(struct).body
    encoded_names = {field.name: field.encode_name for field in msgspec.structs.fields(struct)}
    fields = []
    for index, node in enumerate(body):
        if not isinstance(node, ast.AnnAssign) or not isinstance(node.target, ast.Name):
            continue
        if "ClassVar" in ast.unparse(node.annotation):
            continue
        following = body[index + 1 : index + 2]
        default = "" if node.value is None else ast.unparse(node.value)
        fields.append(
            FieldInfo(
                encoded_names[node.target.id],
                ast.unparse(node.annotation),
                "" if default == "UNSET" else default,
                _docstring_text(following),
            )
        )
    return fields


def _docstring_text(nodes: list[ast.stmt]) -> str:
    """Return the docstring among `nodes` as a single line, or "" if there is none."""
    for node in nodes:
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            return " ".join(str(node.value.value).split())
    return ""
