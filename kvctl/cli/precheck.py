"""Validation of a command's arguments without running it, as `kvctl run --check` needs.

The rules are those of the command (see `registration`), and those of the client and the engine for
the parameters that several commands share.
"""

import os
from collections.abc import Set
from pathlib import Path

from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions
from kvctl.cli.parameters import Names, RawValues
from kvctl.cli.parsing import Command, Rule, apply_rules, rule_parameters
from kvctl.client.operations import PUT
from kvctl.engine.base import Engine, EngineOptions
from kvctl.engine.node_selectors import assume_nodes
from kvctl.engine.registry import open_engine
from kvctl_node.config.data_centers import Quorum


def engine_without_cluster(name: str) -> Engine:
    """Return an engine whose home directory cannot exist, so that it reaches no cluster."""
    return open_engine(EngineOptions("default", home=Path(os.devnull)), name)


def precheck(command: Command, given: RawValues, engine: Engine, unknown: Set[str]) -> None:
    """Raise `StoreError` if no cluster of the engine could run a command with these arguments.

    `given` includes the positional arguments. `unknown` names the parameters whose values are not
    known yet. A rule that needs one of them is skipped.
    """
    values = command.group_values(
        {
            param.name: param.parse(given[param.name]) if param.name in given else param.default
            for param in command.parameters
            if param.name not in unknown
        }
    )
    options = values.pop("global_options")
    run = Invocation(options, supports_diagrams=bool(command.diagrams), engine=engine, given=given)
    if command.unless not in given:
        command.check_capabilities(engine, given)
    for name, group in command.groups.items():
        if not unknown.isdisjoint(group.__struct_fields__):
            values.pop(name, None)
    rules = (*command.validators, *shared_rules(command), *command.prechecks)
    apply_rules(rules, {"run": run, **values})


def shared_rules(command: Command) -> list[Rule]:
    """Return the rules for parameters that mean the same in every command that uses a cluster."""
    if command.needs is None:
        return []
    names = set(rule_parameters(command.function))
    rules: list[Rule] = [_check_nodes, _check_read_quorum, _check_write_quorum, _check_condition]
    return [rule for rule in rules if names.issuperset(rule_parameters(rule))]


def _check_read_quorum(at: DcOptions, r: Quorum | None) -> None:
    at.reject_explicit_quorums(r, None)


def _check_write_quorum(at: DcOptions, w: Quorum | None) -> None:
    at.reject_explicit_quorums(None, w)


def _check_condition(if_revision: int | None, if_value: bytes | None) -> None:
    PUT.validate({"if_revision": if_revision, "if_value": if_value})


def _check_nodes(nodes: Names) -> None:
    assume_nodes(nodes)
