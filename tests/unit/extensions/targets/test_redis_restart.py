"""Tests for the directory in which a killed Redis server is started again."""

from pathlib import Path
from unittest.mock import Mock

import psutil
import pytest

from kvctl.extensions.targets.redis_restart import find_start_directory
from kvctl_node.errors import InvalidRequestError


def server(data: Path, relative_dir: str, environment: object) -> Mock:
    """Return a server whose `--dir` option has taken it to `data`."""
    data.mkdir(parents=True)
    return Mock(
        cwd=lambda: str(data),
        exe=lambda: "/usr/bin/redis-server",
        cmdline=lambda: ["redis-server", "--dir", relative_dir],
        environ=Mock(side_effect=[environment]),
    )


@pytest.mark.parametrize("environment", [{}, psutil.AccessDenied()], ids=["empty", "unreadable"])
def test_a_parent_of_the_data_is_found_without_the_environment(
    tmp_path: Path, environment: object
) -> None:
    process = server(tmp_path / "var" / "data", "var/data", environment)
    assert find_start_directory(process, Mock()) == tmp_path


def test_only_the_environment_leads_to_any_other_directory(tmp_path: Path) -> None:
    start = tmp_path / "start"
    start.mkdir()
    process = server(tmp_path / "disk", "link", {"PWD": str(start)})
    (start / "link").symlink_to(tmp_path / "disk")
    assert find_start_directory(process, Mock()) == start
    process.environ = dict
    with pytest.raises(InvalidRequestError, match="does not lead to its data"):
        find_start_directory(process, Mock())
