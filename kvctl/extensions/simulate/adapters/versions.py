"""The libraries whose private names the simulator uses, and the error for a name that has changed.

An untested version is accepted. The simulator reports an error only if a private name that it uses
is missing there, or has another signature.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import metadata

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import current_actor
from kvctl.text.install_hints import install_hint

__tracebackhide__ = True

TESTED_VERSIONS = {
    "fakeredis": ("2.42.0", "2.42.1"),
    "redis": ("8.2.1",),
    "valkey": ("6.2.0",),
    "kombu": ("5.7.0",),
    "anyio": ("4.16.0", "4.17.0"),
    "starlette": ("1.11.2",),
}


@cache
def installed_version(package: str) -> str:
    """Return a package's version, or "" if it has no metadata."""
    try:
        return metadata.version(package)
    except metadata.PackageNotFoundError:
        return ""


def is_tested(package: str) -> bool:
    return installed_version(package) in TESTED_VERSIONS[package]


def tested_version_hint(package: str) -> str:
    requirement = f"{package}=={TESTED_VERSIONS[package][-1]}"
    return f"{install_hint(requirement)} to get a tested version"


@contextmanager
def private_api(package: str) -> Iterator[None]:
    """Turn the failure of a private name into a `SimulationError`, which ends any current run."""
    try:
        yield
    except (AttributeError, ImportError, TypeError) as cause:
        error = SimulationError(
            f"`kvctl.simulate` does not work with {package} {installed_version(package)}: {cause}",
            hint=tested_version_hint(package),
        )
        error.__cause__ = cause
        if actor := current_actor.get():
            actor.abort(error)
        raise error from cause
