"""The commands that add optional packages to the environment in which kvctl is running.

A bare `pip` often belongs to another environment, as after `pipx install` or `uv tool install`, so
the commands name the interpreter. They list an extra's packages instead of `kvctl[EXTRA]`, because
kvctl is not on PyPI, where anyone could publish a package under its name.
"""

import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

from kvctl_node.shell_quoting import shell_join

EXTRAS = {
    "web": ("textual-serve>=1.1.3,<1.2",),
    "http": ("aiohttp>=3.14.5,<4",),
    "lua": ("lupa>=2.9,<3",),
    "report": ("jinja2>=3.1,<4", "matplotlib>=3.11,<4", "numpy>=2.6,<3"),
    "simulate": ("fakeredis>=2.42,<2.43", "lupa>=2.9,<3", "redis>=5,<9"),
    "targets": ("cassandra-driver>=3.30,<3.31", "redis>=6,<9"),
}
"""The requirements of the extras that enable features. A test compares them with pyproject.toml."""


def extra_hint(extra: str) -> str:
    """Return a hint to install the packages of one of kvctl's extras."""
    return install_hint(*EXTRAS[extra])


def install_hint(*requirements: str) -> str:
    """Return a hint such as "run `pip install redis`" that works for this installation."""
    return f"run `{_installer()} {shell_join(*requirements)}`"


def _installer() -> str:
    python = sys.executable
    if find_spec("pip") is not None:  # pipx shares one pip among its environments.
        pip = shutil.which("pip")
        is_active = sys.prefix != sys.base_prefix and pip == str(Path(python).with_name("pip"))
        return "pip install" if is_active else shell_join(python, "-m", "pip", "install")
    if shutil.which("uv"):
        return shell_join("uv", "pip", "install", "--python", python)
    add_pip = shell_join(python, "-m", "ensurepip")
    return f"{add_pip} && {shell_join(python, '-m', 'pip', 'install')}"
