"""`kvctl exec`: run another program with the cluster's environment variables set."""

from __future__ import annotations

import os
import re
import signal
import sys
from collections.abc import Iterable
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Parameter, RawValues
from kvctl.cli.parsing import extract_options
from kvctl.cli.registration import command
from kvctl.engine.capabilities import Capability
from kvctl.gateway.gateway_types import HTTP_VARIABLES
from kvctl.paths import cluster_names
from kvctl.terminal.output import Output
from kvctl_node.errors import InvalidRequestError

_CLUSTER_OPTION = re.compile(r"(?:-q*c|--cluster=)(?P<value>.+)|-q*c|--cluster")
"""Matches `-c`, `-qc` or `--cluster`, with or without a value in the same word."""
_SEPARATOR_HINT = "put -- before the program, as in `kvctl -c NAME exec -- PROGRAM ARGS`"


def _split_program(
    name: str, words: list[str], options: Iterable[Parameter], given: RawValues
) -> list[str]:
    """Parse the options before the program, and return the program and its arguments.

    Releases up to 0.8.0 also parsed what follows the program, unless `--` came first. Scripts may
    therefore select their cluster there, or put `--` before the program's arguments.
    """
    rest = extract_options(name, words, options, given, interspersed=False)
    if not rest:
        return rest
    before_program = words[: -len(rest)]
    if "--" in before_program:
        return rest
    program, *pending = rest
    kept: list[str] = []
    while pending and pending[0] != "--":
        cluster, word_count = _leading_cluster_option(pending)
        if cluster and cluster in cluster_names():
            given.setdefault("cluster", []).append(cluster)
            _warn(f"-c {cluster} selects the cluster, and is not passed to {program!r}")
            del pending[:word_count]
        else:
            kept.append(pending.pop(0))
    # Any remaining words start with `--`, which belongs to the program if it follows an option.
    follows_option = any(word.startswith("-") and word != "-" for word in kept)
    if pending and not follows_option:
        _warn(f"the first -- ends kvctl's options, and is not passed to {program!r}")
        del pending[0]
    return [program, *kept, *pending]


def _leading_cluster_option(words: list[str]) -> tuple[str, int]:
    """Return the value of a `-c` that starts `words`, and how many words it takes, or `("", 0)`."""
    option = _CLUSTER_OPTION.fullmatch(words[0])
    if option and option["value"]:
        return option["value"], 1
    if option and len(words) > 1:
        return words[1], 2
    return "", 0


def _warn(message: str) -> None:
    Output(None).warn(message, hint=_SEPARATOR_HINT)


@command("exec", needs=Capability.EXEC, parser=_split_program)
def execute(
    run: Invocation,
    words: Annotated[list[str], "CMD...", "Command to run and its arguments."],
) -> None:
    """Run a command with the cluster's environment variables set.

    Sets KVCTL_CLUSTER and KVCTL_HOME so that kvctl commands and Python programs find the cluster.
    The Redis gateway adds REDIS_URL, and the HTTP gateway adds KVCTL_HTTP_URL and, if it has a
    token, KVCTL_HTTP_TOKEN. If a gateway is enabled but not running, kvctl exits with code 5. Your
    command replaces the kvctl process, so it receives signals directly and determines the exit
    code.

    Everything after the command's name is passed to it, with two exceptions that print a warning:
    `-c NAME` if that cluster exists, and a `--` that no option precedes. Put `--` before the name
    to pass these too.

    Examples:
      kvctl exec -- python app.py          kvctl.connect() finds the cluster
      kvctl -c test exec -- sh -c 'redis-cli -u "$REDIS_URL" get user:1'
    """
    config = run.engine.config
    inherited = {name: value for name, value in os.environ.items() if name not in HTTP_VARIABLES}
    environment = {**inherited, **run.engine.environment()}
    sys.stdout.flush()
    try:
        # Python ignores these signals, and the program would inherit that. Installing a handler
        # makes exec reset them to their defaults.
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, lambda *_: None)
        os.execvpe(words[0], words, environment)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        hint = (
            "omit the node name: `kvctl exec -- CMD` runs a command on this machine, not on a node"
        )
        raise InvalidRequestError(
            f"cannot run {words[0]!r}: {reason}", hint=hint if words[0] in config.names else ""
        ) from error
