"""Validation of one step's fields, when a scenario is loaded."""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from functools import partial
from itertools import takewhile

from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.guesses.commands import hint_for_command
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import extract_options, group_parameters, wants_json
from kvctl.cli.registry import ALIASES, COMMANDS
from kvctl.demos.assertions import Check
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.mistakes import Mistakes, Place
from kvctl.demos.output_selectors import first_segment, validate_pattern, validate_selector
from kvctl.demos.shell_syntax import SHELL_HINT, find_shell_operator
from kvctl.demos.step import COUNTER, LINES_MAX, RECORDED_COMMANDS, Step
from kvctl.demos.step_commands import runs_program
from kvctl.demos.variables import check_name, undefined_variable_error, variable_names
from kvctl.text.durations import parse_duration
from kvctl_node.advice import Advice
from kvctl_node.errors import ConfigError

_TEXT_FIELDS = ("stdout", "stderr", "exit")
"""What a selector can find in the output of a command without JSON."""

_At = Callable[..., AbstractContextManager[None]]
"""`Mistakes.at`, for a place within the step."""


def validate_step(step: Step, known: set[str], mistakes: Mistakes, place: Place) -> None:
    """Record the mistakes in a step, and add the variables that it sets to `known`."""
    at = partial(mistakes.at, *place)
    with at():
        _check_action(step)
    arguments = []
    with at("run"):
        if step.run:
            _check_command(step)
            arguments = step.arguments
    if step.run and not arguments:
        mistakes.mark_incomplete(*place)
    if not step.workload:
        with at():
            check_output_fields(step, arguments)
    _check_settings(step, at)
    for field, texts in (("say", [step.say]), ("run", arguments), ("dashboard", [step.dashboard])):
        check_variables(texts, known, partial(at, field))
    if step.input is not None:
        check_variables([step.input.line], known | {COUNTER}, partial(at, "input"))
    known.update(step.selectors)
    for field, selectors in (("let", step.let.values()), ("show", step.show or ())):
        check_variables(selectors, known, partial(at, field))
        for selector in selectors:
            with at(field):
                validate_selector(selector.replace("$", ""))
                if field == "let":
                    _check_selectable(selector, step, arguments)
    for field, checks in (("check", step.check), ("require", step.require)):
        for index, check in enumerate(checks):
            _validate_check(check, step, arguments, known, partial(at, field, index))


def check_variables(texts: Iterable[str], known: set[str], at: _At) -> None:
    """Record each variable in `texts` that is not `known`."""
    for text in texts:
        with at():
            for name in variable_names(text):
                if name not in known:
                    with at():
                        raise undefined_variable_error(name, known)


def _validate_check(
    check: Check, step: Step, arguments: list[str], known: set[str], at: _At
) -> None:
    with at():
        check_variables(check.templates(), known, at)
        check.validate()
        for selector in check.selectors():
            _check_selectable(selector, step, arguments)


def _check_settings(step: Step, at: _At) -> None:
    """Check the fields that are valid or invalid on their own."""
    with at("engine"):
        if step.engine not in (None, "cassandra"):
            raise ConfigError(
                f"unknown engine {step.engine!r}",
                hint="use `cassandra`, or omit `engine` to use the scenario's main cluster",
            )
    with at("dashboard"):
        if step.dashboard:
            parse_view(step.dashboard)
    for name in step.selectors:
        with at("let" if name in step.let else "save_context"):
            check_name(name, "variable")
    for name, pattern in step.extract.items():
        with at("extract"):
            check_name(name, "field")
            validate_pattern(pattern)
    with at("input"):
        if step.input is not None and not 1 <= step.input.count <= LINES_MAX:
            raise ConfigError(f"`input.count` must be between 1 and {LINES_MAX}")
    for field in step.fields_set("within", "timeout", "sleep"):
        with at(field):
            parse_duration(getattr(step, field), option=field)


def _check_selectable(selector: str, step: Step, arguments: list[str]) -> None:
    """Raise `ConfigError` if a selector needs JSON, but the step's command prints only text."""
    if not arguments or step.check_json or wants_json(arguments):
        return
    if any("$" in text for text in (selector.partition("[")[0], *_output_options(arguments))):
        return  # Only a run can tell.
    fields = (*_TEXT_FIELDS, *step.extract)
    if first_segment(selector.replace("$", "")) not in fields:
        remedy = "pass -o json"
        if arguments[0] in RECORDED_COMMANDS and not step.extract:
            remedy = "set `check_json = true`"
        elif runs_program(arguments):
            remedy = "define the field with `extract`"
        raise ConfigError(
            f"cannot select {selector!r} from text output",
            hint=f"{remedy}, or select one of: {', '.join(fields)}",
        )


def _output_options(arguments: list[str]) -> list[str]:
    given: RawValues = {}
    extract_options("", arguments, group_parameters(GlobalOptions), given, lenient=True)
    return given.get("output", [])


def _check_action(step: Step) -> None:
    actions = step.fields_set("run", "sample", "stop", "wait")
    if len(actions) > 1:
        raise ConfigError(
            f"a step cannot have both `{actions[0]}` and `{actions[1]}`",
            hint="split it into two steps",
        )
    if not (actions or step.say or step.sleep):
        raise ConfigError("a step must have `say`, `run`, `sleep`, `sample`, `stop` or `wait`")
    if not actions and step.fields_set("let", "check", "require", "exit"):
        raise ConfigError(
            "a step with `let`, `check`, `require` or `exit` must also have `run`",
            hint="to check a workload, use `sample`, `stop` or `wait`",
        )


def check_output_fields(step: Step, arguments: list[str]) -> None:
    """Raise `ConfigError` if a field needs a kind of output that the command lacks."""
    command = arguments[0] if arguments else ""
    prints_json = bool(command) and wants_json(arguments)
    if step.extract and (not command or prints_json or step.check_json):
        raise ConfigError(
            "`extract` needs text output",
            hint="run a command without -o json or `check_json`, or use `let`",
        )
    if step.check_json and (prints_json or command not in RECORDED_COMMANDS):
        raise ConfigError(
            "`check_json` does not apply to this command",
            hint=f"use it without -o json, on one of: {', '.join(RECORDED_COMMANDS)}",
        )
    if step.save_context and not (prints_json and command in ("get", "put")):
        raise ConfigError(
            "`save_context` needs a causal context",
            hint=Advice("run a command such as {}", ("get", "KEY", "-o", "json")),
        )


def _check_command(step: Step) -> None:
    arguments = step.arguments
    if arguments[0] in COMMANDS and COMMANDS[arguments[0]].step_kind == "forbidden":
        raise ConfigError(
            f"`kvctl {arguments[0]}` is not allowed in a scenario",
            hint="remove this step; a scenario cannot create or shut down its cluster, "
            "run another scenario, or run indefinitely",
        )
    if arguments[0].startswith("-") or "$" in arguments[0]:
        raise ConfigError(
            f"expected a command name after `kvctl`, got {arguments[0]!r}",
            hint="put options and variables after the command name",
        )
    if arguments[0] in ALIASES or not (arguments[0] in COMMANDS or step.expects_usage_error):
        raise ConfigError(f"unknown command {arguments[0]!r}", hint=hint_for_command(arguments[0]))
    for argument in takewhile(lambda word: word != "--", arguments):
        if argument in ("-c", "--cluster") or argument.startswith("--cluster="):
            hint = "pass -c to `kvctl run` instead"
            if runs_program(arguments):
                hint = f"put -- before the program and its options, or {hint}"
            elif find_shell_operator(step.run):
                hint = SHELL_HINT
            raise ConfigError(
                f"{argument} is not allowed in a step: all steps run on the same cluster", hint=hint
            )
