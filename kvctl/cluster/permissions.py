"""Permission and key checks for `kvctl doctor`, and the conversion of diagnoses to findings.

`KVCTL_HOME` may be a shared directory that contains other files, so kvctl never changes its mode.
The directories that kvctl creates in it are private, and the doctor makes them private again if
necessary. kvctl never modifies or deletes a directory under `clusters/` that is not a cluster and
contains foreign files.
"""

import os
import stat
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.inventory import Diagnosis
from kvctl.engine.reports import DoctorFinding
from kvctl.paths import ClusterDirectory
from kvctl.text.command_hints import format_hint
from kvctl_node.advice import Advice, Hint
from kvctl_node.config import ClusterConfig
from kvctl_node.config.permissions import permission_hint
from kvctl_node.errors import DataDirectoryError, StoreError
from kvctl_node.runtime.curve_keys import CLIENT_KEY_NAME, create_keys, is_corrupt_key, key_path
from kvctl_node.shell_quoting import shell_quote
from kvctl_node.storage.disk.access import check_access
from kvctl_node.storage.lost_found import LostFound


def collect_findings(
    diagnoses: Iterable[Diagnosis], fix: bool, cluster: str = ""
) -> list[DoctorFinding]:
    """Convert diagnoses to findings. With `fix`, apply each fix before running the next check."""
    findings = []
    for diagnosis in diagnoses:
        apply_fix = diagnosis.apply_fix
        finding = DoctorFinding(
            diagnosis.kind,
            diagnosis.subject,
            diagnosis.message,
            format_hint(diagnosis.fix, cluster),
            fixable=apply_fix is not None,
            informational=diagnosis.informational,
        )
        if fix and apply_fix is not None:
            try:
                apply_fix()
                finding = replace(finding, fixed=True)
            except (StoreError, OSError) as error:
                finding = replace(finding, fix=f"{finding.fix} (failed: {error})")
        findings.append(finding)
    return findings


_OTHERS = 0o077
_OTHERS_WRITE = 0o022


def shared_home_diagnoses(home: Path) -> Iterator[Diagnosis]:
    """Report exposed and replaceable files in a home directory that other users can access."""
    mode = stat.S_IMODE(home.stat().st_mode)
    if not mode & _OTHERS:
        return
    yield from permission_diagnoses("home", [home / "clusters", Registry(home).path])
    if mode & _OTHERS_WRITE and not mode & stat.S_ISVTX:
        yield Diagnosis(
            "shared_home",
            str(home),
            f"other users can replace files in {home} (mode {mode:o})",
            f"run `chmod go-w {shell_quote(str(home))}`, or set KVCTL_HOME to a private directory",
        )


def permission_diagnoses(subject: str, paths: list[Path]) -> Iterator[Diagnosis]:
    """Report the paths that other users can access. kvctl must have created all of `paths`."""
    for path in paths:
        try:
            mode = stat.S_IMODE(path.stat().st_mode)
        except OSError:
            continue  # a missing file is reported separately
        if mode & _OTHERS:
            private = 0o700 if path.is_dir() else 0o600
            yield Diagnosis(
                "loose_permissions",
                subject,
                f"{path} is accessible to other users (mode {mode:o})",
                f"change its mode to {private:o}",
                partial(path.chmod, private),
            )


def access_diagnoses(directory: ClusterDirectory, names: Iterable[str]) -> Iterator[Diagnosis]:
    """Report the keys, the sidecars' files and the nodes' files that this user cannot open."""
    needs = dict.fromkeys(directory.keys.glob("*.key"), os.R_OK)
    needs |= dict.fromkeys(directory.path.glob("*gateway*"), os.R_OK)
    needs |= dict.fromkeys(directory.path.glob("deferred-*.log"), os.W_OK)
    for path, mode in sorted(needs.items()):
        if not os.access(path, mode) and path.exists():
            message = f"permission denied: {path}"
            yield Diagnosis("inaccessible", directory.name, message, permission_hint([path]))
    for name in names:
        try:
            check_access(directory.node(name))
        except DataDirectoryError as error:
            yield Diagnosis("inaccessible", name, error.message, error.advice)


def key_diagnoses(directory: ClusterDirectory, config: ClusterConfig) -> Iterator[Diagnosis]:
    """Report missing and corrupt encryption keys. A new key works once every node has loaded it."""

    def replace_key(name: str, path: Path) -> None:
        if path.exists():
            reason = f"{path.name} was corrupt, and was replaced"
            LostFound(directory.path).move([path], name, reason, may_be_last_copy=False)
        create_keys(directory.keys, config.names)

    for name in (*config.names, CLIENT_KEY_NAME):
        path = key_path(directory.keys, name)
        if is_corrupt_key(path):
            state = "corrupt"
        elif not os.access(directory.keys, os.X_OK) and directory.keys.exists():
            hint = permission_hint([directory.keys])
            yield Diagnosis("inaccessible", directory.name, f"permission denied: {path}", hint)
            return
        elif path.exists():
            continue
        else:
            state = "missing"
        advice: Hint = "generate a new key"
        if name != CLIENT_KEY_NAME:
            advice = Advice.join(advice, Advice("then run {} to load it", ("restart", "--all")))
        message = f"encryption key {path} is {state}"
        fix = partial(replace_key, name, path)
        yield Diagnosis(f"{state}_key", directory.name, message, advice, fix)


def foreign_diagnosis(directory: ClusterDirectory) -> Diagnosis:
    """Report a directory under `clusters/` that kvctl did not create."""
    return Diagnosis(
        "foreign_directory",
        directory.name,
        f"{directory.path} is not a cluster directory and contains files that kvctl did not "
        f"create, such as {directory.foreign_entries()[0]}",
        "set KVCTL_HOME to a dedicated directory; these files will not be modified",
    )
