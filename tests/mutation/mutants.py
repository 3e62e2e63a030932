"""Mutant generation with mutmut's operators, plus two for a forgotten step or condition.

Annotations, assertions, `check_invariants` and calls that record an event are left alone.
"""

import ast
import difflib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cached_property, partial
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
    id: str
    render: Callable[[], str] = field(compare=False)

    @cached_property
    def source(self) -> str:
        """The mutated function. Rendering is costly, so a sample renders only what it draws."""
        return self.render()

    def is_valid(self) -> bool:
        try:
            compile(self.source, "<mutant>", "exec")
        except SyntaxError:
            return False
        return self.source != self.function.source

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
    def __init__(self) -> None:
        self.changes: list[tuple[cst.CSTNode, cst.CSTNode]] = []
        """Each node that an operator changes, with its replacement."""

    def on_visit(self, node: cst.CSTNode) -> bool:
        match node:
            case (
                cst.Annotation()
                | cst.Assert()
                | cst.FunctionDef(name=cst.Name(value="check_invariants"))
                | cst.Expr(value=cst.Call(func=cst.Attribute(attr=cst.Name(value="record"))))
            ):
                return False
        for node_type, _, operator in OPERATORS:
            if isinstance(node, node_type):
                self.changes += [(node, mutated) for mutated in operator(node)]
        return True


def generate(function: Function) -> list[Mutant]:
    """Return every mutant of a function, including duplicates and those that are not valid."""
    module = cst.parse_module(function.source)
    module.visit(collector := _Collector())

    def render(node: cst.CSTNode, mutated: cst.CSTNode) -> str:
        return module.deep_replace(node, mutated).code

    return [
        Mutant(function, digest(f"{function.id} {number}"), partial(render, *change))
        for number, change in enumerate(collector.changes)
    ]
