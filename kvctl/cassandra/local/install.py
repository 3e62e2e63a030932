"""Finding the Cassandra server's jars, and downloading them with Maven.

Run `python -m kvctl.cassandra.local.install` to download them in advance, as in a CI job.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from platformdirs import user_cache_path

from kvctl.errors import NodeStartError
from kvctl.paths import make_private_directory

VERSION = "5.0.9"
"""The release that Maven downloads. `CASSANDRA_HOME` may hold any release of the same series."""
SERIES = "5.0"
_SERVER_JAR = re.compile(r"(?:apache-cassandra|cassandra-all)-(\d+\.\d+)[.-].*jar")
_PROGRESS_INTERVAL_S = 3.0
_HOME_HINT = f"set CASSANDRA_HOME to an unpacked Cassandra {SERIES} binary distribution"


def cache_directory() -> Path:
    """Return the directory for the downloaded jars, which may not exist yet."""
    return user_cache_path("kvctl") / f"cassandra-{VERSION}"


def find_jars() -> Path | None:
    """Return the directory of the server's jars, or None if they have not been downloaded.

    Raises `NodeStartError` if `CASSANDRA_HOME` is set but does not hold a supported server.
    """
    home = os.environ.get("CASSANDRA_HOME")
    if not home:
        return cache_directory() if _series_in(cache_directory()) else None
    jars = Path(home).absolute() / "lib"
    series = _series_in(jars)
    hint = f"{_HOME_HINT}, or unset it to download the server"
    if series is None:
        raise NodeStartError(f"CASSANDRA_HOME has no Cassandra server in {jars}", hint=hint)
    if series != SERIES:
        raise NodeStartError(f"CASSANDRA_HOME has unsupported Cassandra {series}", hint=hint)
    return jars


def ensure_jars(notify: Callable[[str], None]) -> Path:
    """Return the directory of the server's jars, downloading them first if necessary.

    `notify` receives progress messages. Raises `NodeStartError`.
    """
    if jars := find_jars():
        return jars
    maven = shutil.which("mvn")
    if maven is None:
        raise NodeStartError(
            "cannot download Cassandra: Maven (mvn) is not installed",
            hint=f"install Maven, or {_HOME_HINT}",
        )
    jars = cache_directory()
    make_private_directory(jars.parent)
    notify(f"downloading Cassandra {VERSION} with Maven to {jars} (about 70 MB, needed only once)")
    with tempfile.TemporaryDirectory(prefix=".download-", dir=jars.parent) as scratch:
        staged = Path(scratch) / "jars"
        _run_maven(maven, staged, notify)
        try:
            staged.rename(jars)  # atomic, so an interrupted download is never used
        except OSError as error:
            if not _series_in(jars):  # otherwise a concurrent download finished first
                raise NodeStartError(
                    f"cannot install Cassandra in {jars}: {error.strerror}",
                    hint="delete that directory, then try again",
                ) from error
    notify(f"installed Cassandra {VERSION}")
    return jars


def _series_in(jars: Path) -> str | None:
    """Return the release series of the server in a directory, or None if it is incomplete."""
    if not any(jars.glob("jamm-*.jar")):
        return None
    matches = (_SERVER_JAR.fullmatch(path.name) for path in jars.glob("*cassandra*.jar"))
    return next((match[1] for match in matches if match), None)


def _run_maven(maven: str, output: Path, notify: Callable[[str], None]) -> None:
    command = [
        *(maven, "--batch-mode", "--file", str(Path(__file__).with_name("pom.xml"))),
        "dependency:copy-dependencies",
        f"-Dcassandra.version={VERSION}",
        f"-DoutputDirectory={output}",
        "-DincludeScope=runtime",
    ]
    downloads, reported_s, errors, line = 0, time.monotonic(), [], ""
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        cwd=output.parent,
        text=True,
        errors="replace",
    ) as process:
        for line in process.stdout or ():
            if line.startswith("[ERROR]"):
                errors.append(line.removeprefix("[ERROR]"))
            elif "Downloaded from" in line:
                downloads += 1
                if time.monotonic() - reported_s >= _PROGRESS_INTERVAL_S:
                    reported_s = time.monotonic()
                    notify(f"downloading Cassandra: {downloads} files so far")
    if process.returncode != 0:
        raise NodeStartError(
            f"Maven could not download Cassandra {VERSION}: {[*errors, line][0].strip()}",
            hint=f"check your network connection and Maven settings, or {_HOME_HINT}",
        )


if __name__ == "__main__":
    try:
        sys.stdout.write(f"{ensure_jars(lambda message: print(message, file=sys.stderr))}\n")  # noqa: T201
    except NodeStartError as failure:
        sys.exit(f"error: {failure.message}\nhint: {failure.hint}")
