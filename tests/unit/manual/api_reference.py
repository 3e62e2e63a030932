"""The reference on the manual's `python` page, generated from signatures and docstrings.

Docstrings may repeat each other, so that `help()` on one method is useful. The page states each
fact once: a method refers to the first one that describes an argument or an error in the same
words, and a type refers to its base class or to the page that already describes its fields.
"""

import inspect
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import is_dataclass
from importlib import import_module

import kvctl
from kvctl.extensions.pytest_plugin import factories, plugin
from tests.unit.manual.docstrings import (
    Member,
    code_list,
    lowercase_first,
    own_members,
    parse,
    signature,
    source_types,
)

PUBLIC_MODULES = ("kvctl", "kvctl.client", "kvctl.extensions.check")
_CLIENT_INTERNALS = (
    "check_replicas remember remembered reset_after_fork set_next_request_id usual_in_flight"
)
INTERNAL_MEMBERS = {
    "Cluster": "admin_client directory members network replicas run_scheduled_action stopping",
    "Client": _CLIENT_INTERNALS,
    "AsyncClient": _CLIENT_INTERNALS,
    "Batch": "check check_siblings room turn",
}
"""Members without a leading underscore that exist for kvctl's own use."""
PUBLIC_MEMBERS = {"Pending": "done error key result wait"}
"""Classes whose members, and those of their subclasses, are internal unless listed here."""
LEADING_NAMES = (
    *("connect", "Client", "GetResult", "PutResult", "Cluster"),
    *("connect_async", "AsyncClient", "Batch"),
)
"""The names that most programs use, which precede the exceptions and the fixtures."""
MAIN_NAMES = (
    *LEADING_NAMES,
    *("simulate", "Simulation", "RunOutcome"),
    "Version",
    "Pending",
    "Home",
    "check",
    "History",
    "Verdict",
)
"""The names that have a section and whose methods are public. Other types only carry data."""
TYPE_GROUPS = {
    "Request types": ("kvctl.client",),
    "Cluster management types": ("kvctl.engine", "kvctl.gateway", "kvctl.cluster.faults.affected"),
    "Checker types": ("kvctl.extensions.check",),
    "Node status types": ("kvctl_node.protocol.status",),
    "Low-level types": ("kvctl",),
}
"""The heading of the remaining types, by the first matching prefix of their module."""
SHARED_ATTRIBUTES = {
    "Injected": ("json link", "told later"),
    "MemberBelief": ("json BeliefDocument", "state generation heartbeat age_ms phi uuid observers"),
    "NodeSnapshot": ("json NodeDocument", "share keys hints conflicts"),
    "Operation": ("json history", "process f key siblings node replicas final error transaction"),
    "PutResult": ("json put", "version siblings coordinator acked hinted degraded"),
    "UpOptions": (
        "python Cluster",
        "nodes replicas r w mode dc level durability linearizable capacity zone config "
        "cassandra_version settings schema",
    ),
    "Version": ("json VersionDocument", "deleted version dot"),
}
"""The attributes of a type that another `kvctl help` topic describes, and that topic."""
_IMPLIED_ERRORS = {
    ("InvalidRequestError", "An argument is invalid."),
    ("InvalidRequestError", "Another argument is invalid."),
}
"""The errors that the page's conventions state for all methods."""
_USUAL_CAUSES = {
    "ClusterNotFoundError": "The cluster does not exist, or no cluster was named and the choice is "
    "ambiguous.",
    "ConditionFailedError": "A condition does not hold, so nothing was written.",
    "ConfigError": "The configuration is invalid.",
    "HistoryError": "The content is not a valid history.",
    "IndeterminateError": "The write was not confirmed, and its outcome is unknown.",
    "IntegerOverflowError": "The total would overflow 64 bits.",
    "NodeStartError": "A node failed to start.",
    "TooLargeError": "The key or value exceeds the cluster's limit.",
    "WrongContextError": "The context is corrupt or belongs to another key or cluster.",
}
"""Causes that only restate the exception's own entry, so that a method just names the exception."""
_NAMED_ARGUMENTS_MAX = 3

Described = dict[tuple[str, ...], str]
"""The first function to describe each error (name and text) or argument (name, text and type)."""


def api_reference(described_elsewhere: Mapping[type, str]) -> str:
    """Return the reference, given the `kvctl help` topic that lists the fields of some types."""
    names = _public_names()
    by_name = {path.rpartition(".")[2]: (path, value) for path, value in names.items()}
    errors = {path: value for path, value in names.items() if _is_error(value)}
    types = {
        path: value
        for name, (path, value) in sorted(by_name.items())
        if name not in MAIN_NAMES and path not in errors
    }
    described: Described = {}
    parts = []
    for name in MAIN_NAMES:
        parts += _main_section(*by_name[name], described)
        if name == LEADING_NAMES[-1]:
            parts += [*_exceptions(errors), *_fixtures()]
    parts += _types(types, names.values(), described_elsewhere)
    return "\n\n".join(filter(None, parts))


def _public_names() -> dict:
    """Return each public class and function under its shortest path."""
    names = {}
    for module in map(import_module, PUBLIC_MODULES):
        for name in module.__all__:
            value = getattr(module, name)
            if callable(value) and not any(path.endswith(f".{name}") for path in names):
                names[f"{module.__name__}.{name}"] = value
    return names


def _is_error(value) -> bool:
    return inspect.isclass(value) and issubclass(value, Exception)


def _members(cls: type, *, inherited_from: Collection[type] = ()) -> list[Member]:
    """Return the public members of `cls`, except those that `inherited_from` also has."""
    skipped = {base for parent in inherited_from for base in parent.__mro__}
    has_attributes = cls.__name__ in MAIN_NAMES or issubclass(cls, kvctl.PutResult | Exception)
    found = {
        member.name: member
        for base in reversed(cls.__mro__)
        if base.__module__.startswith("kvctl") and base not in skipped
        for member in own_members(base, instance_attributes=has_attributes)
    }
    public = set(found) - set(INTERNAL_MEMBERS.get(cls.__name__, "").split())
    for base in cls.__mro__:
        public &= set(PUBLIC_MEMBERS.get(base.__name__, "").split()) or public
    return [member for name, member in found.items() if name in public]


def documented_members(cls: type) -> list[Member]:
    """Return the attributes and methods of `cls` that the page describes."""
    attributes = [member for member in _members(cls) if not member.function]
    return attributes + _methods(cls) if cls.__name__ in MAIN_NAMES else attributes


def _methods(cls: type) -> list[Member]:
    return [member for member in _members(cls) if member.function and member.text]


# ------------------------------------------------------------------ main classes


def _main_section(path: str, value, described: Described) -> Iterator[str]:
    yield f"## {path}"
    if not inspect.isclass(value):
        yield from _function(value.__name__, Member(path, value.__doc__, value), described)
        return
    yield from parse(value.__doc__).paragraphs
    methods = _methods(value)
    if value is kvctl.AsyncClient:  # Its docstring refers to `Client` for everything they share.
        blocking = {(method.name, method.text) for method in _methods(kvctl.Client)}
        same = [method.name for method in methods if (method.name, method.text) in blocking]
        methods = [method for method in methods if method.name not in same]
        yield f"Shared with `Client`: the constructor, `closed`, {code_list(same)}."
    else:
        if inspect.isfunction(value.__init__) and "Args:" in (value.__init__.__doc__ or ""):
            yield "Constructor:"
            constructor = Member(path, value.__init__.__doc__, value.__init__)
            yield from _function(value.__name__, constructor, described)
        if attributes := _attribute_list(value, _members(value)):
            yield from ("Attributes:", attributes)
    for method in methods:
        title = f"{value.__name__}.{method.name}"
        yield f"### {title}"
        yield from _function(title, method, described)


def _function(title: str, member: Member, described: Described) -> Iterator[str]:
    """Render a function, referring to what is already `described` and recording the rest."""
    docstring, owner = parse(member.text), title.partition(".")[0]
    types = source_types(member.function)
    arguments, sources = [], {}
    for name, text in docstring.arguments:
        first = described.setdefault((name, text, types[name.lstrip("*")]), title)
        if first == title:
            arguments.append((name, text))
        else:
            sources[name] = first.removeprefix(f"{owner}.")
    yield signature(member.name, member.function, sources, expand_options=owner != "Batch")
    yield from docstring.paragraphs
    if "options" in member.function.__annotations__ and owner == "Batch":
        # The summary already names the `Client` method that has the same arguments.
        sources = {name: first for name, first in sources.items() if "." not in first}
    lines = [f"`{name}`: {text}" for name, text in arguments]
    lines += [*_argument_references(sources, is_rest=bool(arguments)), docstring.result]
    lines += _errors(title, docstring.errors, described)
    yield "\n".join(f"* {line}" for line in lines if line)


def _argument_references(sources: Mapping[str, str], *, is_rest: bool) -> Iterator[str]:
    """Refer to the function that describes each argument, naming the arguments if they are few."""
    functions = dict.fromkeys(sources.values())
    if len(sources) > _NAMED_ARGUMENTS_MAX:
        yield f"The {'other ' if is_rest else ''}arguments are as in {code_list(functions)}."
        return
    for function in functions:
        names = (name for name, source in sources.items() if source == function)
        yield f"{code_list(names)}: As in `{function}`."


def _errors(title: str, errors: Iterable[tuple[str, str]], described: Described) -> Iterator[str]:
    usual, repeated = [], defaultdict(list)
    for name, cause in errors:
        if (name, cause) in _IMPLIED_ERRORS:
            continue
        if _USUAL_CAUSES.get(name) == cause:
            usual.append(name)
        elif (first := described.setdefault((name, cause), title)) == title:
            yield _raises(name, cause)
        else:
            repeated[first.removeprefix(f"{title.partition('.')[0]}.")].append(name)
    if references := [f"{code_list(names)} as in `{first}`" for first, names in repeated.items()]:
        yield f"Raises {', and '.join(references)}."
    if usual:
        yield f"Can raise {code_list(usual)}."


def _raises(name: str, reason: str) -> str:
    return f"Raises `{name}` if {lowercase_first(reason)}"


def _attribute_list(cls: type, members: Iterable[Member]) -> str:
    """List the attributes. A field is only named if it is undocumented or described elsewhere."""
    attributes = {item.name: item.text for item in members if not item.function}
    topic, shared = SHARED_ATTRIBUTES.get(cls.__name__, ("", ""))
    for name in shared.split():
        del attributes[name]
    lines = [f"* `{name}`: {_sentences(text)}" for name, text in attributes.items() if text]
    if shared:
        lines.append(f"* {code_list(shared.split())}: See `kvctl help {topic}`.")
    is_record = hasattr(cls, "__struct_fields__") or hasattr(cls, "_fields") or is_dataclass(cls)
    if is_record and (plain := [name for name, text in attributes.items() if not text]):
        lines.append(f"* {'Other fields' if lines else 'Fields'}: {code_list(plain)}.")
    return "\n".join(lines)


def _sentences(text: str | None) -> str:
    """Render a docstring as a single line."""
    docstring = parse((text or "").replace(" HOT PATH.", ""))
    return " ".join([*docstring.paragraphs, *(_raises(*error) for error in docstring.errors)])


# ------------------------------------------------------------------ exceptions and fixtures


def _exceptions(errors: Mapping[str, type]) -> Iterator[str]:
    """List the exceptions under their base classes, starting from the root."""
    yield "## Exceptions"
    paths = {error: path for path, error in errors.items()}
    bases = [kvctl.StoreError]
    yield _exception(paths[kvctl.StoreError], kvctl.StoreError)
    for base in bases:
        if subclasses := [error for error in paths if error.__base__ is base]:
            bases += subclasses
            yield f"Subclasses of `{base.__name__}`:"
            yield "\n".join(f"* {_exception(paths[error], error)}" for error in subclasses)


def _exception(path: str, error: type) -> str:
    members = _members(error, inherited_from=error.__bases__)
    attributes = [(item.name, _sentences(item.text)) for item in members if not item.function]
    details = (f"`{name}` is {lowercase_first(text)}" for name, text in attributes if text)
    return " ".join([f"**{path}**:", _sentences(error.__doc__), *details])


def _fixtures() -> Iterator[str]:
    yield "## pytest fixtures"
    for name, fixture in vars(plugin).items():
        if name.startswith("kvctl_") and name not in ("kvctl_proc", "kvctl_client"):
            yield f"### {name}"
            docstring = parse(fixture.__doc__)
            yield from docstring.paragraphs
            lines = [f"* `{argument}`: {text}" for argument, text in docstring.arguments]
            yield "\n".join([*lines, *(f"* {_raises(*error)}" for error in docstring.errors)])
    for factory in (factories.kvctl_proc, factories.kvctl_client, factories.kvctl_async_client):
        yield f"### kvctl.extensions.pytest_plugin.factories.{factory.__name__}"
        yield from _function("", Member(factory.__name__, factory.__doc__, factory), {})


# ------------------------------------------------------------------ other types


def _types(
    types: Mapping[str, type], public: Collection, elsewhere: Mapping[type, str]
) -> Iterator[str]:
    groups: dict[str, list[str]] = {heading: [] for heading in TYPE_GROUPS}
    references = []
    for path, cls in types.items():
        if cls in elsewhere:
            extras = [item for item in _members(cls) if item.name not in cls.__struct_fields__]
            details = [
                f"  * `{item.name}`: {_sentences(item.text)}"
                for item in extras
                if item.text and not item.function
            ]
            references.append("\n".join([f"* **{path}**: See {elsewhere[cls]}.", *details]))
            continue
        heading = next(name for name in groups if cls.__module__.startswith(TYPE_GROUPS[name]))
        groups[heading] += _type(path, cls, public, elsewhere)
    yield "## Documents and settings"
    yield "These types have one attribute for each field of a JSON document or settings section."
    yield "\n".join(references)
    for heading, parts in groups.items():
        yield from (f"## {heading}", *parts)


def _type(path: str, cls: type, public: Collection, elsewhere: Mapping[type, str]) -> Iterator[str]:
    """Describe a type in one paragraph, followed by the attributes that it does not inherit."""
    first, *paragraphs = parse(cls.__doc__).paragraphs
    sentences = [f"**{path}**: {first}"]
    if parents := [base for base in cls.__bases__ if base in public or base in elsewhere]:
        described = (
            f"`{base.__name__}`" if base in public else f"the fields in {elsewhere[base]}"
            for base in parents
        )
        sentences.append(f"It extends {' and '.join(described)}.")
    if issubclass(cls, dict):  # The options of a `Client` method, which describes them.
        sentences.append("It is a `TypedDict` with one key per keyword-only argument.")
    while paragraphs and not paragraphs[0].startswith(" "):
        sentences.append(paragraphs.pop(0))
    yield from (" ".join(sentences), *paragraphs)
    yield _attribute_list(cls, _members(cls, inherited_from=parents))
