"""The checks that run before any node starts: the Python driver, Java and memory."""

import os
import re
import shutil
import subprocess
from importlib.util import find_spec
from pathlib import Path

import psutil

from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local.install import DEFAULT_VERSION
from kvctl.extensions.cassandra.local.settings import INITIAL_HEAP_MB, Settings, chosen_heap_mb
from kvctl.text.install_hints import extra_hint
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

JAVA_VERSIONS = {"4.1": (11,), "5.0": (11, 17)}
"""The Java releases that kvctl runs each series of Cassandra on."""
JVM_DIRECTORY = Path("/usr/lib/jvm")
"""Where Linux distributions install each Java release."""
_OFF_HEAP_MB = 330
"""The memory that a node uses in addition to its heap."""


def check_driver() -> None:
    """Raise `InvalidRequestError` if the Python driver for Cassandra is not installed."""
    if find_spec("cassandra") is None:
        raise InvalidRequestError(
            "the Cassandra engine needs the cassandra-driver package",
            hint=extra_hint("targets"),
        )


def find_java(series: str = DEFAULT_VERSION, fallback: str = "") -> str:
    """Return the path of a `java` that runs a series of Cassandra. Raises `NodeStartError`.

    It comes from `JAVA_HOME` or `PATH`. If that one is missing or unsuitable, it is `fallback`, or
    else, without `JAVA_HOME`, one that the system has installed beside its default.
    """
    home = os.environ.get("JAVA_HOME")
    java = shutil.which(Path(home).absolute() / "bin" / "java" if home else "java")
    place = f"in JAVA_HOME ({home})" if home else "on PATH"
    missing = f"Cassandra needs Java, which was not found {place}"
    problem = _java_problem(str(java), series) if java else missing
    if problem is None:
        return str(java)
    installed = [] if home else sorted(map(str, JVM_DIRECTORY.glob("*/bin/java")))
    for other in filter(None, (fallback, *installed)):
        if _java_problem(other, series) is None:
            return other
    hint = f"install Java {JAVA_VERSIONS[series][-1]}, and set JAVA_HOME to its directory"
    raise NodeStartError(problem, hint=hint)


def _java_problem(java: str, series: str) -> str | None:
    try:
        result = subprocess.run(
            [java, "-version"], capture_output=True, text=True, errors="replace", check=False
        )
    except OSError as error:
        return f"cannot run {java}: {error.strerror}"
    match = re.search(r'version "(?:1\.)?(\d+)', result.stderr)
    if match is None:
        output = (result.stderr + result.stdout).strip().partition("\n")[0]
        return f"`{java} -version` failed: {output or 'no output'}"
    if int(match[1]) not in JAVA_VERSIONS[series]:
        supported = " or ".join(map(str, JAVA_VERSIONS[series]))
        return f"Cassandra {series} needs Java {supported}, but {java} is Java {match[1]}"
    return None


def check_memory(nodes: int, settings: Settings) -> None:
    """Raise `NodeStartError` if the available memory is too small for this many more nodes.

    A heap size that the user chose counts in full. The default heap rarely grows.
    """
    needed_mb = nodes * ((chosen_heap_mb(settings) or INITIAL_HEAP_MB) + _OFF_HEAP_MB)
    available_mb = psutil.virtual_memory().available >> 20
    if needed_mb > available_mb:
        raise NodeStartError(
            f"not enough memory for {pluralize(nodes, 'Cassandra node')}: "
            f"about {needed_mb} MB needed, {available_mb} MB available",
            hint=Advice("start fewer nodes, or stop other programs or clusters (see {})", ("ls",)),
        )
