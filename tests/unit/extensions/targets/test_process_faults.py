"""Tests for how a fault restarts an external server. Every process here is a mock."""

from types import SimpleNamespace
from unittest.mock import Mock

import psutil
import pytest

from kvctl.extensions.targets import process_faults
from kvctl.extensions.targets.fault_schedule import FaultKind
from kvctl.extensions.targets.process_faults import ExternalTarget
from kvctl_node.errors import InvalidRequestError

KILL = SimpleNamespace(kind=FaultKind.KILL, nodes=("db.invalid:1",))


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """A host whose server listens until it is killed, and again once it is started."""
    host = Mock()
    host.server.configure_mock(cwd=lambda: "/data", cmdline=lambda: ["db", "--fast"])
    listeners = [host.server]
    host.kill.side_effect = lambda _: listeners.append(None)
    host.start.side_effect = lambda *_, **__: listeners.append(host.server)
    monkeypatch.setattr(process_faults, "process_listening_at", lambda *_: listeners[-1])
    monkeypatch.setattr(process_faults, "start_time_s", lambda _: 0.0)
    monkeypatch.setattr(process_faults, "kill_processes", host.kill)
    monkeypatch.setattr(process_faults, "subprocess", Mock(Popen=host.start))
    monkeypatch.setattr(ExternalTarget, "__abstractmethods__", frozenset())
    return host


@pytest.mark.parametrize("environment", [{"DB_MODE": "durable"}, {}])
def test_a_killed_server_is_restarted_as_it_was_started(
    host: Mock, environment: dict[str, str]
) -> None:
    host.server.environ.return_value = environment
    assert list(ExternalTarget().fault_lifecycle(KILL)) == [0, 1]
    [start] = host.start.call_args_list
    assert start.args == (["db", "--fast"],)
    assert (start.kwargs["env"], str(start.kwargs["cwd"])) == (environment, "/data")


def test_a_server_whose_environment_is_unreadable_is_not_killed(host: Mock) -> None:
    host.server.environ.side_effect = psutil.AccessDenied()
    with pytest.raises(InvalidRequestError, match="environment of db") as raised:
        next(ExternalTarget().fault_lifecycle(KILL))
    assert "--faults none" in raised.value.hint
    host.kill.assert_not_called()
