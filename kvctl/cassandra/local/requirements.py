"""The checks that run before any node starts: the Python driver, Java and memory."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from importlib.util import find_spec
from pathlib import Path

import psutil

from kvctl.errors import NodeStartError
from kvctl.text.plural import pluralize
from kvctl_node.errors import ConfigError

JAVA_VERSIONS = (11, 17)
"""The Java releases that Cassandra 5.0 runs on."""
DEFAULT_HEAP_MB = 192
_OFF_HEAP_MB = 330
"""The memory that a node uses in addition to its heap."""
_JAVA_HINT = "install Java 17, such as the openjdk-17-jre-headless package, or set JAVA_HOME to it"


def check_driver() -> None:
    """Raise `NodeStartError` if the Python driver for Cassandra is not installed."""
    if find_spec("cassandra") is None:
        raise NodeStartError(
            "the Cassandra engine needs the cassandra-driver package",
            hint="run `pip install 'kvctl[targets]'`",
        )


def find_java() -> str:
    """Return the path of a supported `java` from `JAVA_HOME` or `PATH`. Raises `NodeStartError`."""
    home = os.environ.get("JAVA_HOME")
    java = shutil.which(Path(home).absolute() / "bin" / "java" if home else "java")
    if java is None:
        place = f"in JAVA_HOME ({home})" if home else "on PATH"
        raise NodeStartError(f"Cassandra needs Java, which was not found {place}", hint=_JAVA_HINT)
    try:
        result = subprocess.run(
            [java, "-version"], capture_output=True, text=True, errors="replace", check=False
        )
    except OSError as error:
        raise NodeStartError(f"cannot run {java}: {error.strerror}", hint=_JAVA_HINT) from error
    match = re.search(r'version "(?:1\.)?(\d+)', result.stderr)
    if match is None:
        output = (result.stderr + result.stdout).strip().partition("\n")[0]
        raise NodeStartError(f"`{java} -version` failed: {output or 'no output'}", hint=_JAVA_HINT)
    if int(match[1]) not in JAVA_VERSIONS:
        raise NodeStartError(
            f"Cassandra needs Java 11 or 17, but {java} is Java {match[1]}", hint=_JAVA_HINT
        )
    return str(java)


def heap_mb() -> int:
    """Return the heap size of each node. Raises `ConfigError` if the setting is invalid."""
    text = os.environ.get("KVCTL_CASSANDRA_HEAP_MB") or str(DEFAULT_HEAP_MB)
    if not re.fullmatch(r"[1-9][0-9]{0,6}", text):
        raise ConfigError(
            f"invalid KVCTL_CASSANDRA_HEAP_MB {text!r}", hint="use a number of megabytes, like 512"
        )
    return int(text)


def check_memory(nodes: int) -> None:
    """Raise `NodeStartError` if the available memory is too small for this many more nodes."""
    needed_mb = nodes * (heap_mb() + _OFF_HEAP_MB)
    available_mb = psutil.virtual_memory().available >> 20
    if needed_mb > available_mb:
        raise NodeStartError(
            f"not enough memory for {pluralize(nodes, 'Cassandra node')}: "
            f"about {needed_mb} MB needed, {available_mb} MB available",
            hint="start fewer nodes, or stop other programs or clusters (see `kvctl ls`)",
        )
