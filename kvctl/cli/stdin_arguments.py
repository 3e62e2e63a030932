"""The argument `-`, which stands for standard input."""

from kvctl.cli.context import Invocation
from kvctl.engine.capabilities import Capability
from kvctl.terminal.streams import is_stdin_piped, is_stdin_redirected, open_stdin
from kvctl_node.advice import Hint
from kvctl_node.config.fixed_settings import VALUE_SIZE_HINT
from kvctl_node.errors import InvalidRequestError, TooLargeError


def read_value(run: Invocation, terminal_hint: Hint) -> bytes:
    """Read a value from stdin.

    Raises `InvalidRequestError` for an empty pipe, which is all that a failed command leaves.
    Raises `TooLargeError` as soon as the input exceeds the size limit, or `OSError` if reading
    fails.
    """
    stream = open_stdin("cannot read the value: standard input is a terminal", terminal_hint)
    limit = run.engine.config.limits.value_bytes_max
    value = stream.read(limit + 1)
    if len(value) > limit:
        can_move = Capability.BUILTIN in run.engine.capabilities
        raise TooLargeError(
            f"value is too large: the limit is {limit} bytes",
            hint=VALUE_SIZE_HINT if can_move else "use a smaller value",
        )
    if not value and is_stdin_piped():
        raise InvalidRequestError(
            "the pipe on standard input is empty; nothing was written",
            hint="check the command that feeds it, or pass '' instead of - to store an empty value",
        )
    return value


def reject_dash(run: Invocation, command: str, operands: str, *parameters: str) -> None:
    """Reject a `-` that asks a command to read `operands`, such as "keys", from standard input."""
    has_dash = "-" in run.words_before_separator(*parameters)
    if has_dash and run.batch_line is None and is_stdin_redirected():
        raise InvalidRequestError(
            f"`{command}` does not read {operands} from standard input",
            hint=f"pass them as arguments with `xargs`, or put `--` before the {operands} if you "
            "mean a dash",
        )
