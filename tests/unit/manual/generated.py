"""Manual sections generated from the code: exit codes, fields, event kinds, metrics and limits.

Each section is stored in its page, between `<!-- generated: NAME -->` and `<!-- end -->`, so that
the page is complete wherever it is read. `python -m tests.cluster.examples` regenerates them. Field
descriptions come from the attribute docstrings of each Struct.
"""

import ast
import functools
import inspect
import json
import re
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from pathlib import Path
from typing import Any, get_args

import msgspec
from msgspec import inspect as types

from kvctl.cli.commands.schema import SCHEMAS, find_structs
from kvctl.cli.equivalents import TOOLS
from kvctl.cli.registry import COMMANDS
from kvctl.cluster.config.explain import explain, explain_levels
from kvctl.dashboard.keymap import GLOBAL_KEYS
from kvctl.demos.assertions import Check
from kvctl.demos.scenario import Scenario, ScenarioCluster
from kvctl.demos.step import RECORDED_COMMANDS, Lines, Step
from kvctl.engine.config_diff import APPLIED_AT_START
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ExitCode
from kvctl.extensions.check.guarantees import GUARANTEES
from kvctl.extensions.check_runner.workloads import WORKLOADS
from kvctl.extensions.gateways.redis.dispatch import COMMANDS as REDIS_COMMANDS
from kvctl.extensions.gateways.redis.dispatch import REASONS
from kvctl.extensions.lab.assertions.metrics import METRICS
from kvctl.extensions.lab.examples import EXAMPLES, example_summary
from kvctl.extensions.lab.steps.grammar import STEPS
from kvctl.manual.catalog import GUIDE_GROUPS, page_groups, topics
from kvctl.metrics.exposition import CLUSTER_METRICS, NODE_METRICS
from kvctl.schemas.base import class_definition, documented_fields
from kvctl.text.write_waits import WRITE_RULES
from kvctl_node import config
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientPut, ClientRequest, FailureCause, ReplyMessage
from kvctl_node.protocol.events import EVENT_KINDS
from tests.unit.manual.api_reference import api_reference
from tests.unit.manual.engine_support import engine_support
from tests.unit.manual.json_reference import Field, JsonObject, describe
from tests.unit.manual.links import with_links

ROOT = Path(__file__).parents[3]
_SCHEMA_NAMES = {struct: name for name, structs in reversed(SCHEMAS.items()) for struct in structs}
_TUNING_SECTIONS = ("storage", "limits", "timing", "repair", "tracing", "autoscale")
_GENERATED_SECTION = re.compile(
    r"^(<!-- generated: ([\w -]+) -->\n).*?^(<!-- end -->)$", re.M | re.S
)


def with_tables(path: Path) -> str:
    """Return a page with its generated sections and cross-references brought up to date."""
    page = path.read_text(encoding="utf-8")
    page = _GENERATED_SECTION.sub(
        lambda section: f"{section[1]}\n{SECTIONS[section[2]]().strip()}\n\n{section[3]}", page
    )
    return with_links(page, path.parent)


def struct_description(struct: type) -> str:
    """Return the Struct's docstring as one paragraph."""
    return " ".join((inspect.getdoc(struct) or "").split())


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in (head, ["---"] * len(head), *rows)]
    return "\n".join(lines)


def _members(enum: type[IntEnum]) -> list[tuple[str, str]]:
    """Return each member's number and docstring, or its name if it has no docstring."""
    members: list[tuple[str, str]] = []
    for node in class_definition(enum).body:
        if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Name):
            name = node.targets[0].id
            members.append((str(int(enum[name])), name.lower().replace("_", " ")))
        elif isinstance(node, ast.Expr) and members and isinstance(node.value, ast.Constant):
            members[-1] = (members[-1][0], " ".join(str(node.value.value).split()))
    return members


_JSON_TYPES: dict[type, str] = {
    types.AnyType: "any",
    types.BoolType: "boolean",
    types.DictType: "object",
    types.FloatType: "number",
    types.IntType: "integer",
    types.NoneType: "null",
    types.StrType: "string",
}
_MESSAGEPACK_TYPES = _JSON_TYPES | {
    types.BytesType: "binary",
    types.DictType: "map",
    types.FloatType: "float",
    types.NoneType: "nil",
}


def _type_name(info: types.Type, names: dict[type, str], *, nested: bool = False) -> str:
    """Describe a type in the terms of a serialization format, given its basic type `names`."""
    match info:
        case types.Metadata(type=inner):
            return _type_name(inner, names, nested=nested)
        case types.StructType(cls=cls):
            return _SCHEMA_NAMES.get(cls, cls.__name__)
        case types.ListType(item_type=item) | types.VarTupleType(item_type=item):
            return f"array of {_type_name(item, names, nested=True)}"
        case types.TupleType(item_types=items):
            return f"[{', '.join(_type_name(item, names) for item in items)}]"
        case types.NamedTupleType(fields=fields):
            return f"[{', '.join(_type_name(field.type, names) for field in fields)}]"
        case types.DictType(value_type=value) if not isinstance(value, types.AnyType):
            return f"{names[types.DictType]} of {_type_name(value, names, nested=True)}"
        case types.UnionType(types=members):
            options = [_type_name(member, names) for member in members]
        case types.LiteralType(values=values):
            options = [json.dumps(value) for value in values]
        case types.EnumType(cls=cls):
            options = [json.dumps(member.value) for member in cls]
        case _:
            return names[type(info)]
    return f"({' or '.join(options)})" if nested and len(options) > 1 else " or ".join(options)


def _field_rows(struct: type, names: dict[type, str] | None) -> list[tuple[str, str, str]]:
    """Describe the fields. Without type `names`, types are shown as they are annotated."""
    hints = {field.encode_name: field.type for field in msgspec.structs.fields(struct)}
    rows = []
    for field in documented_fields(struct):
        kind = (
            _type_name(types.type_info(hints[field.name]), names)
            if names
            else _simplify_annotation(field.annotation)
        )
        rows.append((f"`{field.name}`", f"`{kind}`", field.description))
    return rows


@functools.cache
def _json_structs() -> frozenset[type]:
    return frozenset(find_structs(_SCHEMA_NAMES))


@functools.cache
def _json_object(struct: type) -> JsonObject:
    section = _SCHEMA_NAMES.get(struct, struct.__name__)
    fields = [
        Field(name.strip("`"), kind.strip("`"), description)
        for name, kind, description in _field_rows(struct, _JSON_TYPES)
    ]
    forms = SCHEMAS.get(section, (struct,))
    described = _json_structs()
    candidates = [*forms[: forms.index(struct)], *(c for c in struct.__mro__[1:] if c in described)]
    bases = (base for base in map(_json_object, candidates) if set(base.fields) & set(fields))
    return JsonObject(section, struct_description(struct), fields, next(bases, None))


@functools.cache
def _json_objects() -> dict[type, JsonObject]:
    """Return the documents, and then the nested objects except the sections of the settings."""
    nested = _json_structs() - _SCHEMA_NAMES.keys()
    nested -= {getattr(config, f"{name.capitalize()}Config") for name in _TUNING_SECTIONS}
    structs = [struct for _, forms in sorted(SCHEMAS.items()) for struct in forms]
    structs += sorted(nested, key=lambda struct: struct.__name__)
    return {struct: _json_object(struct) for struct in structs}


def _json_text(struct: type) -> str:
    text = describe(_json_objects()[struct], list(_json_objects().values()))
    for name in _TUNING_SECTIONS:  # These are described on the settings page.
        base = f"fields of `{name.capitalize()}Config`"
        text = text.replace(base, f"fields of `[{name}]` in `kvctl help settings`")
    return text


def _simplify_annotation(kind: str) -> str:
    """Remove `UnsetType` from an annotation, and replace `|`, which would end the table cell."""
    return kind.replace(" | UnsetType", "").replace("UnsetType | ", "").replace(" | ", " or ")


def _structs(titled: Iterable[tuple[str, type]]) -> str:
    """Render each Struct's description and field table under its title."""
    head = ("Field", "Type", "Description")
    return "\n".join(
        f"{title}\n\n{struct_description(struct)}\n\n{_table(head, _field_rows(struct, None))}\n"
        for title, struct in titled
    )


def documents() -> str:
    """Describe each schema under one heading, even if its documents have several forms."""
    sections, first_names = [], {}
    for name, structs in sorted(SCHEMAS.items()):
        first = first_names.setdefault(structs, name)
        forms = map(_json_text, structs)
        sections += [f"## {name}", *(forms if first == name else [f"The same as `{first}`."])]
    return "\n\n".join(sections)


def _described_types() -> dict[type, str]:
    """Return the place in the manual that lists the fields of each document and setting."""
    sections = {getattr(config, f"{name.capitalize()}Config"): name for name in _TUNING_SECTIONS}
    return {
        struct: f"`[{sections[struct]}]` in `kvctl help settings`"
        if struct in sections
        else f"`kvctl help json {_SCHEMA_NAMES.get(struct, struct.__name__)}`"
        for struct in {*find_structs(_SCHEMA_NAMES), *_SCHEMA_NAMES}
    }


def parts_of_documents() -> str:
    nested = (struct for struct in _json_objects() if struct not in _SCHEMA_NAMES)
    return "\n\n".join(f"## {struct.__name__}\n\n{_json_text(struct)}" for struct in nested)


def scenario_fields() -> str:
    return _structs(
        {
            "## Top-level fields": Scenario,
            "## [[step]] and [[finally]]": Step,
            "## input": Lines,
            "## check and require": Check,
            "## [cluster]": ScenarioCluster,
        }.items()
    )


def _wire_rows(message: type) -> list[tuple[str, str, str]]:
    rows = {row[0].strip("`"): row for row in _field_rows(message, _MESSAGEPACK_TYPES)}
    return [rows[field.encode_name] for field in msgspec.structs.fields(message)]


def _message_fields(message: type) -> str:
    """Tabulate a message's fields in wire order, without those of the message that it extends."""
    rows, intro = _wire_rows(message), ""
    if len(rows) == 1:
        return f"Its only field is {rows[0][0]}."
    if message is not ClientPut and issubclass(message, ClientPut):
        base = _wire_rows(ClientPut)
        shared = [row[0] for row in base].index("`may_redirect`")
        end = shared + len(rows) - len(base)
        assert [*rows[:shared], *rows[end:]] == base, f"{message.__name__} redefines a field"
        rows = rows[shared:end]
        intro = "It has all the fields of `ClientPut`, and these before `may_redirect`:\n\n"
    return intro + _table(("Field", "Type", "Description"), rows)


def _messages(union: Any) -> str:
    return "\n\n".join(
        f"### {message.__struct_config__.tag} {message.__name__}\n\n"
        f"{struct_description(message)}\n\n{_message_fields(message)}"
        for message in get_args(union)
    )


def lab_steps() -> str:
    """Tabulate the lab's steps, and list the options that all client requests share only once."""
    shared = STEPS["retry"].usage.removeprefix("retry ")
    rows = (
        (step.usage.replace(shared, "[OPTIONS]").replace("|", " or "), step.summary)
        for step in STEPS.values()
    )
    return f"`[OPTIONS]` stands for `{shared}`.\n\n{_name_table('Step', 'Description', rows)}"


def metrics() -> str:
    rows = [
        (f"`{name}`", kind, description) for name, (kind, description) in CLUSTER_METRICS.items()
    ]
    rows += [(f"`{metric.name}`", metric.kind, metric.help) for metric in NODE_METRICS]
    return _table(("Metric", "Type", "Description"), rows)


def redis() -> str:
    """List the supported and unsupported gateway commands."""
    known = ", ".join(f"`{name.decode()}`" for name in sorted(REDIS_COMMANDS))
    rows = [
        (", ".join(f"`{command}`" for command in names.split()), reason)
        for names, reason in REASONS
    ]
    return f"Supported commands: {known}.\n\n{_table(('Unsupported commands', 'Reason'), rows)}"


def all_settings() -> str:
    parts = []
    for name in ("quorum", *_TUNING_SECTIONS):
        section = getattr(config, f"{name.capitalize()}Config")
        rows = []
        for field in documented_fields(section):
            changes = f"{name}.{field.name}" in APPLIED_AT_START
            is_live = name == "autoscale" or field.name in ("r", "w", "mode")
            when = "live" if is_live else "on restart" if changes else "no"
            default = str(getattr(section(), field.name)).lower()
            if field.name == "durability":
                default = config.sections.default_durability()
            rows.append((f"`{field.name}`", default, when, field.description))
        head = ("Setting", "Default", "Changeable", "Description")
        parts += [f"## [{name}]", "", struct_description(section), "", _table(head, rows), ""]
    return "\n".join(parts)


def pages() -> str:
    """List every other manual page with its description, for the `index` page."""
    descriptions = topics()
    guides, reference = ["## Guides"], ["## Reference"]
    for group, names in page_groups().items():
        rows = [(f"[{name}]({name}.md)", descriptions[name]) for name in names]
        sections = guides if group in GUIDE_GROUPS else reference
        sections += [f"### {group}", _table(("Page", "Description"), rows)]
    return "\n\n".join([*guides, *reference])


_GUARANTEE_LABELS = {
    "one_side_writes": "only one side of a network partition accepts writes",
    "no_silent_choice": "concurrent writes are kept as siblings",
}
"""Table labels for guarantees whose JSON names are not self-explanatory."""


def guarantees() -> str:
    """Tabulate the guarantees of common quorum settings, from `kvctl config explain`."""
    quorums = (
        QuorumConfig(),
        QuorumConfig(mode="strict"),
        QuorumConfig(r=1, w=1),
        QuorumConfig(r=1, w=3, mode="strict"),
        QuorumConfig(r=3, w=1, mode="strict"),
    )
    promised = [explain(quorum).guarantees for quorum in quorums]
    head = ["Guarantee", *(f"R={item.r} W={item.w} {item.mode}" for item in quorums)]
    rows = [
        [
            _GUARANTEE_LABELS.get(names[0].name, names[0].name.replace("_", " ")),
            *("yes" if item.holds else item.condition or "no" for item in names),
        ]
        for names in zip(*promised, strict=True)
        if names[0].name not in ("convergent_types", "linearizable_keys")  # Not set by a quorum.
    ]
    return _table(head, rows)


def levels() -> str:
    """Describe the consistency levels for two data centers, from `kvctl config explain`."""
    config, _ = new_config("default", UpOptions(dc={"a": 3, "b": 3}))
    return "\n".join(
        f"* {level.level}: {level.waits_for} {level.sees} {level.dark}"
        for level in explain_levels(config)
    )


def tool_equivalents(tool: str) -> str:
    """Tabulate another tool's commands, with a column for notes if any command has one."""
    rows = [
        (", ".join(f"`{typed}`" for typed in row.inputs), row.hint, row.note) for row in TOOLS[tool]
    ]
    columns = 3 if any(row.note for row in TOOLS[tool]) else 2
    return _table((tool, "kvctl", "Notes")[:columns], (row[:columns] for row in rows))


def _name_table(first: str, second: str, rows: Iterable[tuple[str, str]]) -> str:
    """Render a two-column table whose first column contains code names."""
    return _table((first, second), [(f"`{name}`", description) for name, description in rows])


SECTIONS: dict[str, Callable[[], str]] = {
    "commands": lambda: _name_table(
        "Command",
        "Description",
        ((f"kvctl {item}", value.summary) for item, value in COMMANDS.items()),
    ),
    "dashboard keys": lambda: _name_table(
        "Key", "Action", ((key.name, key.about) for key in GLOBAL_KEYS)
    ),
    "lab steps": lab_steps,
    "lab examples": lambda: _table(
        ("Example", "What it shows"), [(f"`{item}`", example_summary(item)) for item in EXAMPLES]
    ),
    "lab claims": lambda: _name_table(
        "Measure", "What it counts", ((item.usage, item.summary) for item in METRICS.values())
    ),
    "workloads": lambda: _name_table(
        "Workload", "Description", ((name, item.description) for name, item in WORKLOADS.items())
    ),
    "checked guarantees": lambda: _name_table("Guarantee", "Definition", GUARANTEES.items()),
    "engine support": engine_support,
    "pages": pages,
    "python api": lambda: api_reference(_described_types()),
    "exit codes": lambda: _table(("Code", "Meaning"), _members(ExitCode)),
    "documents": documents,
    "parts of documents": parts_of_documents,
    "events": lambda: _name_table(
        "Kind",
        "Message",
        (
            (kind, re.sub(r"{(\w+)}", r"`\1`", value.template))
            for kind, value in EVENT_KINDS.items()
        ),
    ),
    "metrics": metrics,
    "redis": redis,
    "settings": all_settings,
    "scenario fields": scenario_fields,
    "check_json commands": lambda: ", ".join(f"`{name}`" for name in sorted(RECORDED_COMMANDS)),
    "requests": lambda: _messages(ClientRequest),
    "replies": lambda: _messages(ReplyMessage),
    "failures": lambda: _table(("Kind", "Meaning"), _members(FailureKind)),
    "failure causes": lambda: _table(("Cause", "Meaning"), _members(FailureCause)),
    "guarantees": guarantees,
    "write waits": lambda: "\n".join(f"* {rule}" for rule in WRITE_RULES),
    "levels": levels,
    **{tool: functools.partial(tool_equivalents, tool) for tool in TOOLS},
}
"""The generator of each section, by the name in its comment."""
