"""Running other programs with the cluster at hand."""

from __future__ import annotations

import os
import signal
import sys
from typing import Annotated
from urllib.parse import quote

from kvctl.cli.invocation import Invocation, command
from kvctl.cluster.gateway.settings import HOST, read_settings
from kvctl.cluster_directory import ClusterDirectory
from kvctl_node.errors import InvalidRequestError


@command("exec")
def execute(
    run: Invocation,
    words: Annotated[list[str], "CMD...", "Command to run and its arguments, given after --."],
) -> None:
    """Run a command with the cluster's environment variables set.

    Sets KVCTL_CLUSTER and KVCTL_HOME so that kvctl commands and Python programs find the cluster.
    If the Redis gateway is enabled, also sets REDIS_URL. The command replaces the kvctl process,
    so it receives signals directly and determines the exit code.

    Examples:
      kvctl exec -- python app.py          kvctl.connect() finds the cluster
      kvctl -c test exec -- sh -c 'redis-cli -u "$REDIS_URL" get user:1'
    """
    directory, config = run.open_cluster()
    sys.stdout.flush()
    try:
        # Python ignores these, and the command would inherit that. A handler is not inherited.
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, lambda *_: None)
        os.execvpe(words[0], words, {**os.environ, **environment_of(directory)})
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        hint = (
            "omit the node name: `kvctl exec -- CMD` runs a command on this machine, not on a node"
        )
        raise InvalidRequestError(
            f"cannot run {words[0]!r}: {reason}", hint=hint if words[0] in config.names else ""
        ) from error


def environment_of(directory: ClusterDirectory) -> dict[str, str]:
    """The variables by which programs find the cluster. Raises `ConfigError`."""
    environment = {"KVCTL_CLUSTER": directory.name, "KVCTL_HOME": str(directory.home)}
    gateway = read_settings(directory)
    if gateway is not None:
        password = gateway.password()
        # redis-cli takes `:password@` for the password of a user without a name.
        secret = f"default:{quote(password, safe='')}@" if password else ""
        environment["REDIS_URL"] = f"redis://{secret}{HOST}:{gateway.port}/0"
    return environment
