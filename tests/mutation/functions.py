"""The functions of a module, and the lines that a diff changes."""

import ast
import hashlib
import importlib
import inspect
import re
import subprocess
import textwrap
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def modules(paths: Iterable[Path]) -> list[Path]:
    """Return the modules at or below the paths."""
    found = (path.rglob("*.py") if path.is_dir() else [path] for path in paths)
    return sorted({module for below in found for module in below})


def module_name(path: Path) -> str:
    return ".".join(path.with_suffix("").parts).removeprefix("node.").removesuffix(".__init__")


@dataclass(frozen=True)
class Function:
    """A top-level function or a method, without its decorators."""

    path: Path
    """The module's path, relative to the repository."""
    class_name: str
    name: str
    lines: range
    source: str

    @cached_property
    def id(self) -> str:
        """An identifier that changes with the function's source, but not with its position."""
        return digest(f"{self.path} {self.class_name} {self.source}")

    def replace(self, source: str) -> None:
        """Give the function a new body in this process, for every existing reference to it."""
        module = importlib.import_module(module_name(self.path))
        owner = getattr(module, self.class_name) if self.class_name else module
        member = vars(owner)[self.name]
        accessors = (getattr(member, name, None) for name in ("fset", "fget", "func"))
        live = next(
            function
            for function in map(inspect.unwrap, (*accessors, member))
            if inspect.isfunction(function) and function.__code__.co_firstlineno <= self.lines.start
        )
        namespace = dict(vars(module))
        if live.__code__.co_freevars:  # The new code must keep the cell that `super()` uses.
            source += "\n    __class__"
        class_name = self.class_name or "Functions"
        wrapped = f"class {class_name}:\n{textwrap.indent(source, '    ')}"
        exec(compile(wrapped, module.__file__, "exec"), namespace)
        mutated = inspect.unwrap(vars(namespace[class_name])[self.name])
        live.__code__ = mutated.__code__.replace(
            co_qualname=live.__qualname__, co_firstlineno=self.lines.start
        )
        live.__defaults__, live.__kwdefaults__ = mutated.__defaults__, mutated.__kwdefaults__


def _is_overload(node: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    return "overload" in map(ast.unparse, node.decorator_list)


def definitions(path: Path, text: str, tree: ast.Module) -> Iterator[tuple[Function, ast.stmt]]:
    """Yield each function of a module, with its node in the module's syntax tree."""
    lines = text.splitlines(keepends=True)
    for top in tree.body:
        class_name, nodes = (top.name, top.body) if isinstance(top, ast.ClassDef) else ("", [top])
        for node in nodes:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and not _is_overload(node):
                indent = " " * node.col_offset
                span = range(node.lineno, node.end_lineno + 1)
                source = "".join(lines[number - 1].removeprefix(indent) for number in span)
                yield Function(path, class_name, node.name, span, source), node


def read_functions(path: Path) -> list[Function]:
    text = path.read_text(encoding="utf-8")
    return [function for function, _ in definitions(path, text, ast.parse(text))]


def changed_lines(commit: str, paths: list[Path]) -> dict[Path, set[int]]:
    """Return the lines of the modules under `paths` that have changed since `commit`."""
    options = ["--unified=0", "--no-prefix", "--no-color", "--no-ext-diff", "--diff-filter=d"]
    diff = subprocess.check_output(["git", "diff", *options, commit, "--", *paths], text=True)
    changed: dict[Path, set[int]] = {}
    for line in diff.splitlines():
        if line.startswith("+++ "):
            lines = changed.setdefault(Path(line[4:]), set())
        elif hunk := re.match(r"@@ \S+ \+(\d+)(?:,(\d+))? @@", line):
            lines.update(range(int(hunk[1]), int(hunk[1]) + int(hunk[2] or 1)))
    command = ["git", "ls-files", "--others", "--exclude-standard", "--", *paths]
    for path in map(Path, subprocess.check_output(command, text=True).splitlines()):
        changed[path] = set(range(1, len(path.read_bytes().splitlines()) + 1))
    return {path: lines for path, lines in changed.items() if path.suffix == ".py"}
