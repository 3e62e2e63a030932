"""Tests of the code that reads other processes, while macOS denies it access to them."""

import os
import re
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import psutil
import pytest

import kvctl
from kvctl.demos.command_executor import RecordedCommand
from kvctl.processes import filter_job
from kvctl.processes.filter_job import run_filter
from kvctl_node.errors import TooLargeError


@pytest.fixture(params=[psutil.AccessDenied(), OSError(0, ""), SystemError()], ids=repr)
def unreadable(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(process: psutil.Process) -> None:
        raise request.param

    monkeypatch.setattr(psutil.Process, "cmdline", deny)
    monkeypatch.setattr(psutil.Process, "environ", deny)


@pytest.mark.usefixtures("unreadable")
def test_an_aborted_filter_reports_its_own_error() -> None:
    with pytest.raises(TooLargeError):
        run_filter(["sh", "-c", "echo too long; exec sleep 20"], b"", 1, None)


@pytest.mark.usefixtures("unreadable")
def test_an_unreadable_command_line_does_not_prove_that_a_program_has_started() -> None:
    with closing(RecordedCommand("stage", ["exec", "true"])) as command:
        assert not command.is_replaced(os.getpid())


@pytest.mark.parametrize(
    ("environment", "is_member"),
    [
        ({filter_job._JOB_VARIABLE: "ours"}, True),
        ({filter_job._JOB_VARIABLE: "another"}, False),
        (psutil.AccessDenied(), False),
    ],
)
def test_an_orphan_belongs_to_a_filter_only_if_its_environment_proves_it(
    environment: object, is_member: bool
) -> None:
    orphan = Mock(parents=list, environ=Mock(side_effect=[environment]))
    assert filter_job._FilterJob._is_member(Mock(_id="ours", _members=[]), orphan) == is_member


def test_only_one_module_reads_command_lines_and_environments() -> None:
    sources = Path(kvctl.__file__).parent.rglob("*.py")
    call = re.compile(rb"\.(?:cmdline|environ)\(")
    assert [path.name for path in sources if call.search(path.read_bytes())] == ["process_info.py"]
