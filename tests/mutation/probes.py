"""Probes that record each statement of kvctl that is executed.

The probes are compiled into the modules as they are imported. A trace hook, which coverage.py would
install, is several times slower, and slows down all the other code too.
"""

import ast
import builtins
import marshal
import sys
from collections import defaultdict
from collections.abc import MutableMapping
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType

from tests.mutation.functions import definitions, digest

Statements = dict[str, dict[str, int]]
"""Statements by module and function ID. Bit N is set if one starts N lines below the `def`."""


class _Inserter(ast.NodeTransformer):
    """Inserts a call to `_on_statement` before each statement in the body of a function."""

    def __init__(self, label: str, definition: ast.stmt) -> None:
        self._label, self._definition = label, definition

    def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
        if isinstance(node, ast.expr):
            return node
        self.generic_visit(node)
        is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        if not isinstance(node, ast.stmt) or node is self._definition or is_docstring:
            return node
        label = ast.Constant(f"{self._label} {node.lineno - self._definition.lineno}")
        probe = ast.Expr(ast.Call(ast.Name("_on_statement", ast.Load()), [label], []))
        return [ast.fix_missing_locations(ast.copy_location(probe, node)), node]


def _compile(path: Path, text: str) -> tuple[bytes, set[str]]:
    """Return a module's code with probes, and the IDs of its functions."""
    tree, ids = ast.parse(text), set()
    for function, node in definitions(path, text, tree):
        _Inserter(f"{path} {function.id}", node).visit(node)
        ids.add(function.id)
    return marshal.dumps(compile(tree, path.resolve(), "exec", dont_inherit=True)), ids


class Probes:
    """Adds probes to the modules that are imported after `install`."""

    def __init__(self, paths: list[Path], cache: MutableMapping[str, tuple]) -> None:
        self.function_ids: dict[str, set[str]] = {}
        """The IDs of the functions in each module."""
        self._code: dict[str, bytes] = {}
        self._executed: set[str] = set()
        for path in paths:
            text, file = path.read_text(encoding="utf-8"), str(path.resolve())
            version = digest(sys.version + file + text)
            if (entry := cache.get(str(path))) is None or entry[0] != version:
                entry = cache[str(path)] = (version, *_compile(path, text))
            _, self._code[file], self.function_ids[str(path)] = entry

    def install(self) -> None:
        plain_code = SourceFileLoader.get_code

        def get_code(loader: SourceFileLoader, name: str) -> CodeType | None:
            code = self._code.get(loader.path)
            return marshal.loads(code) if code else plain_code(loader, name)

        builtins._on_statement = self._executed.add
        SourceFileLoader.get_code = get_code

    def take(self) -> Statements:
        """Return the statements that were executed since the previous call."""
        labels = self._executed.copy()
        self._executed.clear()
        statements: Statements = defaultdict(dict)
        for label in labels:
            path, function_id, offset = label.rsplit(" ", 2)
            functions = statements[path]
            functions[function_id] = functions.get(function_id, 0) | 1 << int(offset)
        return dict(statements)
