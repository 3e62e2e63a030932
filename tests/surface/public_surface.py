"""Describe kvctl's public surface as lines of text, one per thing that a program can rely on.

`public_surface.txt` is the recorded surface. After a deliberate change, run
`python -m tests.surface.public_surface` to regenerate it. A line that disappears is a breaking
change, and needs an upgrade step in the changelog.
"""

import importlib
import inspect
import pkgutil
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import msgspec

from kvctl.cli.commands.schema import SCHEMAS, build_schema
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.parsing import group_parameters
from kvctl.cli.registration import all_commands
from kvctl.cli.registry import ALIASES, SUBCOMMAND_ALIASES
from kvctl.demos.library import scenario_names
from kvctl.demos.scenario import Scenario
from kvctl.engine.operator_events import OPERATOR_EVENT_KINDS
from kvctl.errors import ExitCode
from kvctl.extensions.lab.assertions.metrics import METRICS
from kvctl.extensions.lab.steps.grammar import STEPS
from kvctl.extensions.pytest_plugin import options as plugin_options
from kvctl.extensions.pytest_plugin import plugin
from kvctl.metrics.exposition import CLUSTER_METRICS, NODE_METRICS
from kvctl_node.errors import StoreError
from kvctl_node.protocol.events import EVENT_KINDS
from tests.unit.manual.api_reference import documented_members

SNAPSHOT = Path(__file__).with_suffix(".txt")
PUBLIC_MODULES = (
    "kvctl",
    "kvctl.extensions.check",
    "kvctl.client",
    "kvctl.errors",
    "kvctl.extensions.pytest_plugin.factories",
    "kvctl_node.config",
    "kvctl_node.errors",
)


def recorded_surface() -> set[str]:
    return set(SNAPSHOT.read_text(encoding="utf-8").splitlines())


def current_surface() -> set[str]:
    return {*_commands(), *_names(), *_json_fields(), *_fixtures(), *_python_api()}


def _commands() -> Iterator[str]:
    global_options = group_parameters(GlobalOptions)
    global_names = {option.name for option in global_options}
    yield from _parameters("kvctl", global_options)
    for command in all_commands():
        yield f"command {command.path}"
        own = [option for option in command.parameters if option.name not in global_names]
        yield from _parameters(command.path, own)
    yield from (f"command {alias} -> {' '.join(words)}" for alias, words in ALIASES.items())
    for (group, alias), name in SUBCOMMAND_ALIASES.items():
        yield f"command {group} {alias} -> {group} {name}"


def _parameters(command: str, parameters) -> Iterator[str]:
    arguments = [parameter for parameter in parameters if not parameter.flags]
    for position, argument in enumerate(arguments):
        yield f"argument {command} {position}{' ...' if argument.is_variadic else ''}"
    for option in parameters:
        for flag in option.flags:
            yield f"option {command} {flag}{'' if option.kind is bool else ' VALUE'}"
            yield from (f"option {command} {flag} {choice}" for choice in option.accepted_choices)


def _names() -> Iterator[str]:
    yield from (f"exit-code {code.value} {code.name}" for code in ExitCode)
    yield from (f"metric {name}" for name in CLUSTER_METRICS)
    yield from (f"metric {metric.name}" for metric in NODE_METRICS)
    yield from (f"event {kind}" for kind in (*EVENT_KINDS, *OPERATOR_EVENT_KINDS))
    yield from (f"demo {name}" for name in scenario_names())
    yield from (f"lab-step {name}" for name in STEPS)
    yield from (f"lab-measure {name}" for name in METRICS)


def _json_fields() -> Iterator[str]:
    schemas = {f"json {name}": build_schema(name) for name in SCHEMAS}
    schemas["scenario-file"] = msgspec.json.schema(Scenario)
    for name, schema in schemas.items():
        yield from _schema_fields(schema, schema["$defs"], f"{name} $")


def _schema_fields(schema, definitions, path: str, enclosing=()) -> Iterator[str]:
    """Yield the types and enumerated values of every field at or below `path`."""
    if reference := schema.get("$ref"):
        if reference not in enclosing:
            target = definitions[reference.rpartition("/")[2]]
            yield from _schema_fields(target, definitions, path, (*enclosing, reference))
        return
    if "type" in schema:
        yield f"{path} {schema['type']}"
    yield from (f"{path} ={value}" for value in schema.get("enum", ()))
    children = [
        *(("", option) for option in schema.get("anyOf", ())),
        *((f".{name}", field) for name, field in schema.get("properties", {}).items()),
        *((f"[{index}]", item) for index, item in enumerate(schema.get("prefixItems", ()))),
        (".*", schema.get("additionalProperties")),
        ("[]", schema.get("items")),
    ]
    for suffix, child in children:
        if isinstance(child, dict):
            yield from _schema_fields(child, definitions, path + suffix, enclosing)


def _fixtures() -> Iterator[str]:
    yield from (f"fixture {name}" for name in vars(plugin) if name[:6] == "kvctl_")
    parser = mock.Mock()
    plugin_options.register(parser)
    yield from (f"pytest-option {call.args[0]}" for call in parser.getgroup().addoption.mock_calls)
    yield from (f"pytest-ini {call.args[0]}" for call in parser.addini.mock_calls)


def _python_api() -> Iterator[str]:
    for path in _exported_paths():
        yield f"import {path}"
        if _is_ours(value := pkgutil.resolve_name(path)):
            yield from _describe(path.partition(":")[2], value)


def _exported_paths() -> Iterator[str]:
    for module in map(importlib.import_module, PUBLIC_MODULES):
        defined = [
            name
            for name, value in vars(module).items()
            if name[0] != "_" and _is_ours(value) and value.__module__ == module.__name__
        ]
        yield from (f"{module.__name__}:{name}" for name in getattr(module, "__all__", defined))


def _is_ours(value) -> bool:
    is_definition = inspect.isclass(value) or inspect.isfunction(value)
    return is_definition and value.__module__.startswith("kvctl")


def _own_classes(cls) -> list[type]:
    return [base for base in cls.__mro__ if _is_ours(base)]


def _attributes(cls) -> list[str]:
    return sorted(member.name for member in documented_members(cls))


def _functions(cls) -> dict:
    """Return the public methods and property getters, and the constructor if users call it."""
    constructor = ["__init__"] if cls.__name__ in ("Cluster", "Home") else []
    found = {}
    for name in (*constructor, *_attributes(cls)):
        member = inspect.getattr_static(cls, name, None)
        function = getattr(member, "fget", None) or getattr(member, "__func__", member)
        if inspect.isfunction(function):
            found[name] = function
    return found


def _describe(name: str, value) -> Iterator[str]:
    if not inspect.isclass(value):
        yield from _signature(name, value)
        return
    yield from (f"python {name}.{attribute}" for attribute in _attributes(value))
    for attribute, function in _functions(value).items():
        yield from _signature(f"{name}.{attribute}", function)
    if issubclass(value, StoreError):
        yield f"python {name} kind={value.kind}"
        yield from (f"python {name} is a {base.__name__}" for base in _own_classes(value)[1:])


def _signature(name: str, function) -> Iterator[str]:
    """Yield one line per parameter.

    The line has the parameter's position, unless it is keyword-only, and `=` if it is optional.
    """
    parameters = inspect.signature(function).parameters.values()
    for position, parameter in enumerate(p for p in parameters if p.name not in ("self", "cls")):
        slot = "keyword" if parameter.kind is parameter.KEYWORD_ONLY else position
        optional = "" if parameter.default is parameter.empty else "="
        yield f"python {name}({slot}: {parameter.name}{optional})"


if __name__ == "__main__":
    lines = sorted(current_surface())
    SNAPSHOT.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
