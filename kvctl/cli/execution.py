"""Execution of one command, from converting its arguments to closing its engine."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from kvctl.cli.context import Invocation
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command, apply_rules
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import UnsupportedError
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl_node.advice import Advice
from kvctl_node.errors import ConfigError, IndeterminateError, InvalidRequestError, UnavailableError
from kvctl_node.shell_quoting import shell_join


def run_command(
    command: Command,
    words: list[str],
    given: RawValues,
    engine: Engine | None = None,
    context: Callable[..., Invocation] = Invocation,
) -> ExitCode | None:
    """Convert the arguments and call the command function, on `engine` if one is given.

    `context` creates the function's `Invocation`. Raises `InvalidRequestError` if the arguments are
    invalid or the engine cannot run them.
    """
    try:
        return _run(command, words, given, engine, context)
    except (InvalidRequestError, ConfigError) as error:
        if error.rejected is not None and error.rejected in words:
            from kvctl.cli.guesses import arguments  # noqa: PLC0415 - only after a usage error

            better = arguments.hint_for_wrong_argument(
                command.path, command.parameters, given, error.rejected
            )
            error.advice = better or error.advice
        cluster = given.get("cluster", [""])[-1]
        is_rejected_file = cluster.endswith((".toml", ".json")) and error.rejected == cluster
        if is_rejected_file and any("--config" in param.flags for param in command.parameters):
            corrected = shell_join("--config", cluster)
            error.advice = f"-c selects a cluster; use `{corrected}` to read a configuration file"
        raise


def _run(
    command: Command,
    words: list[str],
    given: RawValues,
    engine: Engine | None,
    context: Callable[..., Invocation],
) -> ExitCode | None:
    values = command.parse_arguments(words, given)
    command.reject_substituted_dash(words, given)
    options = values.pop("global_options")
    invocation = context(
        options,
        ignore_broken_pipe=command.ignore_broken_pipe,
        supports_diagrams=bool(command.diagrams),
        engine=engine,
        given=given,
    )
    try:
        with _lock_timeout(options.timeout):
            if command.needs is not None and command.unless not in given:
                _require_support(command, invocation, given)
            apply_rules(command.validators, {"run": invocation, **values})
            return command.function(invocation, **values)
    except (ClusterUnreachableError, UnavailableError, IndeterminateError) as error:
        if (used := invocation.used_engine) is None:
            raise
        from kvctl.cli import diagnosis  # noqa: PLC0415 - keeps `kvctl get` fast

        diagnosed = error
        if isinstance(error, ClusterUnreachableError):
            diagnosed = diagnosis.diagnose_unreachable(used, error)
        if engine is None:  # A batch must not poll the nodes for every line that fails.
            from kvctl.cli.slow_disks import name_slow_disks  # noqa: PLC0415 - keeps `kvctl get` fast

            diagnosis.name_the_cause(used, diagnosed)
            name_slow_disks(used, error)
        if diagnosed is error:
            raise
        raise diagnosed from error
    finally:
        invocation.close()


def _require_support(command: Command, invocation: Invocation, given: RawValues) -> None:
    """Check the engine's capabilities, and suggest `--target` if it would accept a rejected URL."""
    engine = invocation.engine
    try:
        command.check_capabilities(engine, given)
    except UnsupportedError as error:
        if command.unless == "target" and "://" in engine.name:
            rerun = invocation.suggest(command.path, options=["--target", engine.name])
            error.advice = Advice("run {} if you intend to use this cluster", rerun)
        raise


@contextmanager
def _lock_timeout(timeout_s: float | None) -> Iterator[None]:
    """Apply `--timeout`, if it was given, to the waits for the registry's lock in the block."""
    with ExitStack() as stack:
        if timeout_s:
            from kvctl.paths.lock import command_timeout_s  # noqa: PLC0415 - fast startup

            token = command_timeout_s.set(timeout_s)
            stack.callback(command_timeout_s.reset, token)
        yield
