"""What other users could read or change, and what kvctl must not change.

`KVCTL_HOME` may be a shared directory that has other files, too, so kvctl never changes its mode.
The directories that kvctl makes in it are private, and the doctor makes them private again if
necessary. kvctl does not change or delete a directory under `clusters/` that is no cluster and
contains files of others.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.cluster.monitoring.models import DoctorFinding
from kvctl.cluster.state.registry import Registry
from kvctl.paths import ClusterDirectory
from kvctl.text.escaping import quoted
from kvctl_node.errors import StoreError


class Diagnosis(NamedTuple):
    """The fields of a `DoctorFinding`, and how to mend it."""

    kind: str
    subject: str
    message: str
    fix: str
    """What `mend` does, or what a person has to do."""
    mend: Callable[[], object] | None = None
    """None: only a person can."""


def settle(diagnoses: Iterable[Diagnosis], fix: bool) -> list[DoctorFinding]:
    """The findings; with `fix`, each is mended before the next thing is looked at."""
    findings = []
    for one in diagnoses:
        kind, subject, message, advice, mend = one
        finding = DoctorFinding(kind, subject, message, advice, fixable=mend is not None)
        if fix and mend is not None:
            try:
                mend()
                finding = replace(finding, fixed=True)
            except (StoreError, OSError) as error:
                finding = replace(finding, fix=f"{finding.fix} (failed: {error})")
        findings.append(finding)
    return findings


_OTHERS = 0o077
_OTHERS_WRITE = 0o022


def shared_home_diagnoses(home: Path) -> Iterator[Diagnosis]:
    """A home that other users can enter: what is open in it, and whether they can replace it."""
    mode = stat.S_IMODE(home.stat().st_mode)
    if not mode & _OTHERS:
        return
    yield from permission_diagnoses("home", [home / "clusters", Registry(home).path])
    if mode & _OTHERS_WRITE and not mode & stat.S_ISVTX:
        yield Diagnosis(
            "shared_home",
            str(home),
            f"other users can replace files in {home} (mode {mode:o})",
            f"run `chmod go-w {quoted(str(home))}`, or set KVCTL_HOME to a private directory",
        )


def permission_diagnoses(subject: str, paths: list[Path]) -> Iterator[Diagnosis]:
    """Those of these files and directories, all made by kvctl, that are not private."""
    for path in paths:
        try:
            mode = stat.S_IMODE(path.stat().st_mode)
        except OSError:
            continue  # its absence is another finding
        if mode & _OTHERS:
            private = 0o700 if path.is_dir() else 0o600
            yield Diagnosis(
                "loose_permissions",
                subject,
                f"{path} is accessible to other users (mode {mode:o})",
                f"change its mode to {private:o}",
                partial(path.chmod, private),
            )


def foreign_diagnosis(directory: ClusterDirectory) -> Diagnosis:
    """A directory under `clusters/` that is not kvctl's."""
    return Diagnosis(
        "foreign_directory",
        directory.name,
        f"{directory.path} is not a cluster directory and contains files that kvctl did not "
        f"create, such as {directory.foreign_entries()[0]}",
        "set KVCTL_HOME to a dedicated directory; these files will not be modified",
    )
