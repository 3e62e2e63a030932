"""Tests of when a filter has finished, and of what an interrupt leaves running."""

import signal
from pathlib import Path

import pytest

from kvctl.processes.filter_job import run_filter
from tests.support.demos import is_alive
from tests.support.waiting import wait_until


def run_script(script):
    return run_filter(["sh", "-c", script], b"", 1000, None)


def test_output_that_follows_the_exit_is_included():
    script = "(while kill -0 $$ 2>&-; do sleep 0.01; done; sleep 0.06; printf late) &"
    assert run_script(script) == (b"late", "")


@pytest.mark.slow
def test_processes_that_ignore_signals_are_killed_even_if_orphaned(tmp_path, monkeypatch):
    for module in ("job", "filter_job"):
        monkeypatch.setattr(f"kvctl.processes.{module}.GRACE_S", 0.05)
    monkeypatch.chdir(tmp_path)
    script = """
        trap '' INT TERM
        (sleep 300 & echo $! >>pids)
        env -i sleep 300 & echo $! >>pids
        trap - TERM; kill -INT $PPID; wait
    """
    with pytest.raises(KeyboardInterrupt):
        run_script(script)
    pids = [int(pid) for pid in Path("pids").read_text().split()]
    wait_until(lambda: not any(map(is_alive, pids)))


def test_an_interrupt_is_a_failure_even_if_its_handler_returns():
    """`load --merge` has such a handler, which lets the writes in flight finish."""
    received = []
    previous = signal.signal(signal.SIGINT, lambda number, _: received.append(number))
    try:
        assert run_script("trap '' INT; kill -INT $PPID; echo half").failure
    finally:
        signal.signal(signal.SIGINT, previous)
    assert received == [signal.SIGINT]
