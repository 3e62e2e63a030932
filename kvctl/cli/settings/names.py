"""The names of the built-in engine's settings, and the arguments that assign them."""

from collections.abc import Collection, Mapping, Sequence

from kvctl.cli.options import split_settings
from kvctl.cli.suggestions import equivalent_hint
from kvctl.engine.config_diff import CHANGEABLE, PREFIXES_HINT, setting_values
from kvctl.text.node_names import split_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

IMPLIED_SECTIONS = ("", "quorum.", "storage.", "nodes.")
_HINT_SETTINGS_MAX = 8
"""The maximum number of setting names to list in a hint."""


def parse_changes(settings: Sequence[str], existing: Collection[str] = ()) -> Mapping[str, str]:
    """Return the values that `config set` assigns on the built-in engine, by full setting name.

    The names in `existing` are accepted too, so that the engine can say why they cannot change.
    """
    words = split_list(join_pairs(settings))
    if any(word.partition("=")[0].lower() == "linearizable" for word in words):
        raise InvalidRequestError(
            "the linearizable prefixes are fixed at creation, because those keys are stored as "
            "Paxos registers, and existing keys may have siblings that a register cannot hold",
            hint=PREFIXES_HINT,
        )
    return parse_settings(words, {"n": "quorum.n", **CHANGEABLE}, existing)


def parse_settings(
    settings: Sequence[str], known: Mapping[str, str], existing: Collection[str] = ()
) -> dict[str, str]:
    """Parse `NAME=VALUE` arguments into a dictionary keyed by full setting name.

    `known` maps short names to full names, and both are accepted. The settings in `existing` are
    accepted but never suggested. Raises `InvalidRequestError`.
    """

    def resolve(name: str) -> str:
        name = name.lower()  # N, R and W are often capitalized.
        full = known.get(name, name)
        return full if full in known.values() else full_name(name, existing, known)

    return split_settings(settings, resolve)


def join_pairs(words: Sequence[str]) -> Sequence[str]:
    """Rewrite `w 3` as `w=3`, if all the arguments are such pairs of a name and a value."""
    if len(words) % 2 or any("=" in word for word in words):
        return words
    return [f"{name}={value}" for name, value in zip(words[::2], words[1::2], strict=True)]


def possible_settings(words: Sequence[str]) -> Collection[str]:
    """Return the settings of a cluster with each node and data center that `words` may name."""
    parts = [word.partition("=")[0].strip().lower().split(".") for word in split_list(words)]
    nodes = tuple(NodeSpec(part[-2]) for part in parts if len(part) > 1)
    return setting_values(
        ClusterConfig(nodes, replicas={part[-1]: 1 for part in parts if "replicas" in part[:-1]})
    )


def full_name(name: str, existing: Collection[str], suggestions: Collection[str] = ()) -> str:
    """Return the setting in `existing` that `name` refers to, with or without its section.

    Raises `InvalidRequestError` if there is none. Its hint draws on `suggestions`, or on `existing`
    if there are no suggestions.
    """
    for section in IMPLIED_SECTIONS:
        if (candidate := section + name.lower()) in existing:
            return candidate
    raise _unknown_setting_error(name, list(suggestions or existing))


def _unknown_setting_error(name: str, known: Sequence[str]) -> InvalidRequestError:
    """Return the error for an unknown setting, with a hint that suggests an alternative."""
    listing = f"valid settings: {', '.join(known)}"
    default_hint = (
        listing
        if len(known) <= _HINT_SETTINGS_MAX
        else Advice("run {} to list the settings", ("config", "show", "-o", "plain"))
    )
    hint = equivalent_hint(f"{name}=") or did_you_mean(name, known) or default_hint
    return InvalidRequestError(f"unknown setting {name!r}", hint=hint)
