"""Mutant generation with mutmut's operators, plus two for a forgotten step or condition.

Annotations, assertions, `check_invariants` and calls that record an event are left alone.
"""

from __future__ import annotations

import ast
import difflib
from collections.abc import Iterator, MutableMapping
from dataclasses import dataclass
from functools import cached_property
from itertools import zip_longest

import libcst as cst
from mutmut.mutation.mutators import mutation_operators

from tests.mutation.functions import Function, digest


def _remove_call(node: cst.Expr) -> Iterator[cst.CSTNode]:
    if isinstance(node.value, cst.Call):
        yield cst.Pass()


def _remove_operand(node: cst.BooleanOperation) -> Iterator[cst.CSTNode]:
    for kept in (node.left, node.right):
        yield kept.with_changes(lpar=[*node.lpar, *kept.lpar], rpar=[*kept.rpar, *node.rpar])


OPERATORS = [
    # `string.wrap` already changes every string.
    *(entry for entry in mutation_operators if entry[1] not in ("string.lower", "string.upper")),
    (cst.Expr, "call.removal", _remove_call),
    (cst.BooleanOperation, "operand.removal", _remove_operand),
]


@dataclass(frozen=True)
class Mutant:
    """A function with one change."""

    function: Function
    operator: str
    source: str

    @cached_property
    def id(self) -> str:
        return digest(self.function.id + self.source)

    @cached_property
    def offset(self) -> int:
        """The first changed line, counted from the function's `def`."""
        pairs = zip_longest(self.function.source.splitlines(), self.source.splitlines())
        return next(offset for offset, (old, new) in enumerate(pairs) if old != new)

    @property
    def line(self) -> int:
        return self.function.lines.start + self.offset

    def statement_offsets(self) -> range:
        """Return the lines of the innermost statement that contains the change."""
        nodes = ast.walk(ast.parse(self.function.source))
        spans = (range(n.lineno - 1, n.end_lineno) for n in nodes if isinstance(n, ast.stmt))
        return min((span for span in spans if self.offset in span), key=len)

    def diff(self) -> str:
        old, new = self.function.source.splitlines(), self.source.splitlines()
        lines = list(difflib.unified_diff(old, new, n=0))[2:]
        return "\n".join(f"  {line[0]} {line[1:].strip()}" for line in lines if line[0] != "@")


class _Collector(cst.CSTVisitor):
    def __init__(self, module: cst.Module) -> None:
        self._module = module
        self.sources: dict[str, str] = {}
        """The operator that produced each distinct mutated source."""

    def on_visit(self, node: cst.CSTNode) -> bool:
        match node:
            case (
                cst.Annotation()
                | cst.Assert()
                | cst.FunctionDef(name=cst.Name(value="check_invariants"))
                | cst.Expr(value=cst.Call(func=cst.Attribute(attr=cst.Name(value="record"))))
            ):
                return False
        for node_type, name, operator in OPERATORS:
            if isinstance(node, node_type):
                for mutated in operator(node):
                    self.sources.setdefault(self._module.deep_replace(node, mutated).code, name)
        return True


def _is_valid(source: str) -> bool:
    try:
        compile(source, "<mutant>", "exec")
    except SyntaxError:
        return False
    return True


def generate(function: Function, cache: MutableMapping[str, dict[str, str]]) -> list[Mutant]:
    """Return every mutant of a function."""
    if function.id not in cache:
        module = cst.parse_module(function.source)
        module.visit(collector := _Collector(module))
        cache[function.id] = {
            source: operator
            for source, operator in collector.sources.items()
            if source != function.source and _is_valid(source)
        }
    return [Mutant(function, operator, source) for source, operator in cache[function.id].items()]
