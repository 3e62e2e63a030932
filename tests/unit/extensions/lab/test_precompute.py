"""Tests that the lab's idle-time work does not hold up the user's input."""

import asyncio
import time

import pytest

from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui import precompute


@pytest.mark.slow
def test_a_key_does_not_wait_for_every_slow_step_to_be_replayed(monkeypatch) -> None:
    monkeypatch.setattr("gc.freeze", lambda: None)
    run, replayed = Run(), []
    precomputer = precompute.UndoPrecomputer(run)

    def replay_slow_step() -> bool:
        time.sleep(3 * precompute.SLOW_STEP_S)
        replayed.append("bench")
        return True

    monkeypatch.setattr(run, "prepare_undo", replay_slow_step)

    async def press_key_while_replaying() -> None:
        worker = asyncio.create_task(precomputer.run())
        while not replayed:
            assert not worker.done()
            await asyncio.sleep(0.01)
        for _ in range(50):  # Textual passes a key through many message queues.
            await asyncio.sleep(0)
        worker.cancel()

    asyncio.run(press_key_while_replaying())
    assert len(replayed) < 10
