"""`kvctl exec`: run another program with the cluster's environment variables set."""

import os
import signal
import sys
from collections.abc import Iterable
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Parameter, RawValues
from kvctl.cli.parsing import extract_options
from kvctl.cli.registration import command
from kvctl.engine.roles import Environment
from kvctl.gateway.gateway_types import HTTP_VARIABLES
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError


def _split_program(
    name: str, words: list[str], options: Iterable[Parameter], given: RawValues
) -> list[str]:
    """Parse the options before the program, and return the program and its arguments."""
    return extract_options(name, words, options, given, interspersed=False)


@command("exec", needs=Environment, parser=_split_program)
def execute(
    run: Invocation,
    words: Annotated[list[str], "CMD...", "Command to run and its arguments."],
) -> None:
    """Run a command with the cluster's environment variables set.

    Sets KVCTL_CLUSTER and KVCTL_HOME so that kvctl commands and Python programs find the cluster.
    The Redis gateway adds REDIS_URL, which includes its password, and the HTTP gateway adds
    KVCTL_HTTP_URL and KVCTL_HTTP_TOKEN. If a gateway is enabled but not running, kvctl exits with
    code 5. Your command replaces the kvctl process, so it receives signals directly and determines
    the exit code.

    Everything after the command's name is passed to it unchanged, so put kvctl's options first.

    Examples:
      kvctl exec -- python app.py          kvctl.connect() finds the cluster
      kvctl -c test exec -- node app.mjs
    """
    config = run.engine.config
    inherited = {name: value for name, value in os.environ.items() if name not in HTTP_VARIABLES}
    environment = {**inherited, **Environment.of(run.engine).environment()}
    sys.stdout.flush()
    try:
        # Python ignores these signals, and the program would inherit that. Installing a handler
        # makes exec reset them to their defaults.
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, lambda *_: None)
        os.execvpe(words[0], words, environment)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        hint = Advice(
            "omit the node name: {} runs a command on this machine, not on a node",
            ("exec", "--", "CMD"),
        )
        raise InvalidRequestError(
            f"cannot run {words[0]!r}: {reason}", hint=hint if words[0] in config.names else ""
        ) from error
