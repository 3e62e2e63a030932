"""Finding the Cassandra server's jars, and downloading them with Maven.

Run `python -m kvctl.extensions.cassandra.local.install [VERSION]` to download them in advance, as
in a CI job.

A version is a series such as `4.1`, or a release such as `4.1.7`.
"""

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
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.storage.disk import durable_file

RELEASES = {"4.1": "4.1.10", "5.0": "5.0.9"}
"""The release that Maven downloads for each supported series."""
DEFAULT_VERSION = "5.0"
_SERVER_JAR = re.compile(r"(?:apache-cassandra|cassandra-all)-(\d+\.\d+(?:\.\d+)?)(?:-.*)?\.jar")
_PROGRESS_INTERVAL_S = 3.0
_HOME_HINT = "set CASSANDRA_HOME to an unpacked Cassandra binary distribution"


def series_of(version: str) -> str:
    """Return the first two components of a version."""
    return ".".join(version.split(".")[:2])


def release_of(version: str) -> str:
    """Return the release that Maven downloads for a version."""
    return RELEASES.get(version, version)


def check_version(version: str) -> None:
    """Raise `InvalidRequestError` unless kvctl can run this version."""
    if series_of(version) not in RELEASES or not re.fullmatch(r"\d\.\d(\.[0-9]{1,3})?", version):
        raise InvalidRequestError(
            f"unsupported Cassandra version {version[:80]!r}",
            hint=f"use {' or '.join(RELEASES)}, or one of their releases, such as 4.1.7",
        )


def default_version() -> str:
    """Return the series in `CASSANDRA_HOME`, or else the default. Raises `NodeStartError`."""
    home = _home_server()
    return series_of(home[1]) if home else DEFAULT_VERSION


def cache_directory(version: str) -> Path:
    """Return the directory for the downloaded jars, which may not exist yet."""
    return user_cache_path("kvctl") / f"cassandra-{release_of(version)}"


def find_jars(version: str | None = None) -> Path | None:
    """Return the directory of the server's jars, or None if they have not been downloaded.

    Raises `NodeStartError` if `CASSANDRA_HOME` is set but does not hold this version.
    """
    version = version or default_version()
    home = _home_server()
    if home is None:
        return cache_directory(version) if _release_in(cache_directory(version)) else None
    jars, release = home
    if version not in (release, series_of(release)):
        raise NodeStartError(
            f"the cluster needs Cassandra {version}, but CASSANDRA_HOME has {release}",
            hint=f"unset CASSANDRA_HOME to download the server, or point it at Cassandra {version}",
        )
    return jars


def _home_server() -> tuple[Path, str] | None:
    """Return the jars and the release in `CASSANDRA_HOME`, or None if it is not set."""
    home = os.environ.get("CASSANDRA_HOME")
    if not home:
        return None
    jars = Path(home).absolute() / "lib"
    release = _release_in(jars)
    hint = f"{_HOME_HINT} ({' or '.join(RELEASES)}), or unset it to download the server"
    if release is None:
        raise NodeStartError(f"CASSANDRA_HOME has no Cassandra server in {jars}", hint=hint)
    if series_of(release) not in RELEASES:
        raise NodeStartError(f"CASSANDRA_HOME has unsupported Cassandra {release}", hint=hint)
    return jars, release


def ensure_jars(version: str, notify: Callable[[str], None]) -> Path:
    """Return the directory of the server's jars, downloading them first if necessary.

    `notify` receives progress messages. Raises `NodeStartError`.
    """
    if jars := find_jars(version):
        return jars
    maven = shutil.which("mvn")
    if maven is None:
        raise NodeStartError(
            "cannot download Cassandra: Maven (mvn) is not installed",
            hint=f"install Maven, or {_HOME_HINT}",
        )
    jars, release = cache_directory(version), release_of(version)
    make_private_directory(jars.parent)
    notify(f"downloading Cassandra {release} with Maven to {jars} (about 70 MB, needed only once)")
    with tempfile.TemporaryDirectory(prefix=".download-", dir=jars.parent) as scratch:
        staged = Path(scratch) / "jars"
        _run_maven(maven, release, staged, notify)
        try:
            for jar in staged.iterdir():
                durable_file.sync_file(jar)
            durable_file.sync_directory(staged)
            durable_file.rename(staged, jars)  # atomic, so an interrupted download is never used
        except OSError as error:
            if not _release_in(jars):  # otherwise a concurrent download finished first
                raise NodeStartError(
                    f"cannot install Cassandra in {jars}: {error.strerror}",
                    hint="delete that directory, then try again",
                ) from error
    notify(f"installed Cassandra {release}")
    return jars


def server_jar(jars: Path) -> Path | None:
    """Return the jar of the server itself, if the directory has one."""
    return next((jar for jar in jars.glob("*.jar") if _SERVER_JAR.fullmatch(jar.name)), None)


def _release_in(jars: Path) -> str | None:
    """Return the release of the server in a directory, or None if it is incomplete."""
    jar = server_jar(jars)
    return _SERVER_JAR.sub(r"\1", jar.name) if jar and any(jars.glob("jamm-*.jar")) else None


def _run_maven(maven: str, release: str, output: Path, notify: Callable[[str], None]) -> None:
    command = [
        *(maven, "--batch-mode", "--file", str(Path(__file__).with_name("pom.xml"))),
        "dependency:copy-dependencies",
        f"-Dcassandra.version={release}",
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
        reason = errors[0] if errors else line
        raise NodeStartError(
            f"Maven could not download Cassandra {release}: {reason.strip()}",
            hint=f"check the version, your network and your Maven settings, or {_HOME_HINT}",
        )


def _main(version: str | None = None) -> None:
    try:
        check_version(version := version or default_version())
        jars = ensure_jars(version, lambda message: print(message, file=sys.stderr))  # noqa: T201
    except StoreError as error:
        sys.exit(f"error: {error.message}\nhint: {error.hint}")
    sys.stdout.write(f"{jars}\n")


if __name__ == "__main__":
    _main(*sys.argv[1:2])
