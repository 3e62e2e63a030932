"""Having Cassandra validate settings before they are saved.

Cassandra has no command that checks a configuration. Instead, a server starts in a scratch
directory with a JMX port that is not a number. It parses that port right after it has applied its
configuration, and before it opens any socket, so the error that ends it shows how far it got.
"""

import re
import subprocess
import tempfile
import zipfile
from contextlib import suppress
from pathlib import Path

from kvctl.errors import NodeStartError, WaitTimeoutError
from kvctl.extensions.cassandra.local.cluster_directory import HOST
from kvctl.extensions.cassandra.local.install import server_jar
from kvctl.extensions.cassandra.local.jvm import Jvm
from kvctl.extensions.cassandra.local.node_config import seed_provider, write_server_files
from kvctl.extensions.cassandra.local.settings import Settings
from kvctl.text.escaping import escape_unprintable
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import ConfigError

_NOT_A_PORT = "settings-accepted"
_TIMEOUT_S = 120.0
_REASON_CHARS_MAX = 500
_UNKNOWN = re.compile(r"Please remove properties \[([\w.]+)")
_YAML_ERROR = re.compile(r"Cannot create property=(\w+)|in '\w+', line \d+, column \d+:\n +(.+)")
_STARTUP_ERROR = re.compile(r"encountered during startup: (.+)")
_HINT = "nothing was changed; correct the setting and try again"


def check_settings(jvm: Jvm, settings: Settings) -> None:
    """Raise `ConfigError` if Java or Cassandra refuses the settings. This takes a few seconds."""
    with tempfile.TemporaryDirectory(prefix="kvctl-settings-") as scratch:
        identity = {"listen_address": HOST, "seed_provider": seed_provider([7000])}
        flag = f"-Dcassandra.jmx.local.port={_NOT_A_PORT}"
        try:
            result = subprocess.run(
                write_server_files(Path(scratch), jvm, settings, identity, flag),
                cwd=scratch,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
                timeout=_TIMEOUT_S,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise WaitTimeoutError(
                f"timed out after {_TIMEOUT_S:g}s waiting for Cassandra to check the settings",
                hint="nothing was changed; check for a JVM option that suspends the process",
            ) from error
        except OSError as error:
            raise NodeStartError(f"cannot run {jvm.java}: {error.strerror}") from error
    if f'For input string: "{_NOT_A_PORT}"' not in result.stdout:
        raise _rejection(jvm, result.stdout)


def _rejection(jvm: Jvm, output: str) -> ConfigError:
    """Return the error for the output of a server that did not accept its settings."""
    if unknown := _UNKNOWN.search(output):
        return ConfigError(
            f"Cassandra {jvm.series} has no setting {unknown[1]!r}",
            hint=did_you_mean(unknown[1], _setting_names(jvm), 0.75) or _HINT,
        )
    if invalid := _YAML_ERROR.search(output):
        causes = re.findall(r"^Caused by: [\w.$]+(?:Exception|Error): (.+)", output, re.MULTILINE)
        reason = ": ".join([f"invalid value for {invalid[1]}", *causes[-1:]])
        reason = reason if invalid[1] else f"invalid YAML in `{invalid[2]}`"
    elif errors := _STARTUP_ERROR.findall(output):
        reason = errors[0]
    else:  # The JVM itself failed.
        lines = [line for line in output.splitlines() if line.strip() and line[0] != "\t"]
        reason = " ".join([line for line in lines if " INFO " not in line][:2]) or "no output"
    reason = escape_unprintable(reason[:_REASON_CHARS_MAX])
    return ConfigError(f"Cassandra refused the settings: {reason}", hint=_HINT)


def _setting_names(jvm: Jvm) -> set[str]:
    """Return the names in the server's configuration class, which include all of its settings."""
    if jar := server_jar(jvm.jars):
        with suppress(OSError, KeyError, zipfile.BadZipFile), zipfile.ZipFile(jar) as archive:
            constants = archive.read("org/apache/cassandra/config/Config.class")
            return {name.decode() for name in re.findall(rb"[a-z]+(?:_[a-z0-9]+)+", constants)}
    return set()
