"""How a command in the foreground is told to end."""

import signal
from unittest.mock import Mock

import pytest

from kvctl.cluster.processes.foreground import ended_like_interrupts, run_in_foreground
from kvctl.errors import ContradictionError, LockedError, NodeStartError
from kvctl_node.errors import ConfigError, StoreError


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_closed_terminal_ends_a_command_as_ctrl_c_does(number: signal.Signals) -> None:
    before = signal.getsignal(number)
    with pytest.raises(KeyboardInterrupt), ended_like_interrupts():
        signal.raise_signal(number)
    assert signal.getsignal(number) == before


@pytest.mark.parametrize(
    ("error", "is_stopped"),
    [
        (NodeStartError, True),
        (ContradictionError, False),
        (ConfigError, False),
        (LockedError, False),
    ],
)
def test_a_failed_start_stops_the_cluster_and_a_refused_one_leaves_it_alone(
    error: type[StoreError], is_stopped: bool
) -> None:
    down = Mock()
    with pytest.raises(error):
        run_in_foreground(up=Mock(side_effect=error("no.")), is_up=Mock(), down=down)
    assert down.called == is_stopped
