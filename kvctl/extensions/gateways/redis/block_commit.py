"""The atomic commit of blocks on one linearizable key.

Adjacent blocks on a key form a group, which proceeds in rounds of `read_modify_write`:

    read the key ─▶ run each block on the state that the last one left ─▶ one conditional write

1. A block joins a group only before the group's first read, so it sees every earlier write.
2. No reply is sent until the write has succeeded. The round's blocks then take effect in order, at
   the instant of that write, or of the read if they wrote nothing.
3. Only a failed condition, which means that nothing was written, repeats a round. Any other error
   is the reply of all the round's blocks, so the gateway never applies a block twice.
4. An aborted block contributes no write, and does not affect the others.
"""

from collections import deque
from functools import partial
from typing import Final

from kvctl.extensions.gateways.redis.block import Attempt, AttemptResult, Block
from kvctl.extensions.gateways.redis.command_context import GatewayContext
from kvctl.extensions.gateways.redis.key_batch import KeyState, LocalResult, OnDone
from kvctl.extensions.gateways.redis.key_scheduler import Procedure
from kvctl.extensions.gateways.redis.read_modify_write import (
    ABSENT,
    Entry,
    entry_of,
    read_modify_write,
)
from kvctl.extensions.gateways.redis.session import ReplySlot, Watch
from kvctl.extensions.gateways.redis.snapshot import run_attempt
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

ROUND_S: Final = 0.1
"""A round starts no block after this time, so that slow blocks do not all time out together."""


def atomicity_problem(gateway: GatewayContext, keys: set[bytes]) -> str:
    """Return why a block on these keys cannot be atomic, or "" if it can."""
    if len(keys) > 1 and gateway.run_across_keys is None:
        return "on several keys: a leaderless store cannot order writes across keys"
    if not all(map(gateway.is_linearizable, keys)):
        return (
            "on a key that is not linearizable: create the cluster with "
            "`kvctl up --linearizable PREFIX`"
        )
    return ""


def start_block(
    gateway: GatewayContext, reply: ReplySlot, block: Block, keys: set[bytes], watch: Watch
) -> None:
    """Start a block that has no `atomicity_problem`. Raise `StoreError` if a key is invalid."""
    if gateway.run_across_keys is not None:
        reply.data = gateway.run_across_keys(block, watch)
    elif not keys and block.may_read_time:
        gateway.refresh_time(
            lambda error: (
                reply.complete(error) if error else _run_without_keys(gateway, reply, block)
            )
        )
    elif not keys:
        _run_without_keys(gateway, reply, block)
    else:
        [key], quorum = keys, (reply.session.r, reply.session.w)
        group = gateway.scheduler.last_tag(key)
        if isinstance(group, _Group) and group.quorum == quorum:
            group.blocks.append((block, watch, reply))
        else:
            group = _Group(gateway, quorum)
            group.blocks.append((block, watch, reply))
            gateway.scheduler.run(key, group.steps(), group.finish, tag=group)


def _run_without_keys(gateway: GatewayContext, reply: ReplySlot, block: Block) -> None:
    """Run a block that has nothing to commit."""
    attempt = Attempt(block, None, ABSENT, gateway.now_us(), gateway.config.limits.value_bytes_max)

    def on_done(result: AttemptResult) -> None:
        reply.data = result.reply

    if block.scripts:
        assert gateway.script_worker is not None
        gateway.script_worker.submit(attempt, None, on_done)
    else:
        on_done(run_attempt(attempt))


class _Group:
    """Adjacent blocks on one key that share their requests, so that a hot key does not time out."""

    def __init__(self, gateway: GatewayContext, quorum: tuple[int | None, int | None]) -> None:
        self.quorum = quorum
        self.blocks: deque[tuple[Block, Watch, ReplySlot]] = deque()
        """The blocks that have not completed."""
        self._gateway = gateway
        self._round_size = 0

    def steps(self) -> Procedure[None]:
        """Commit the blocks. An error that this raises ends all remaining ones."""
        while self.blocks:
            replies = yield from read_modify_write(self._gateway.batch, *self.quorum, self._run)
            for data in replies:
                self.blocks.popleft()[2].data = data

    def finish(self, error: StoreError | None) -> None:
        """Fail the blocks that `steps` did not complete."""
        for index, (_, _, reply) in enumerate(self.blocks):
            if index == self._round_size and isinstance(error, IndeterminateError):
                error = UnavailableError("the command was not run, because an earlier write failed")
            reply.complete(error)

    def _run(self, current: KeyState) -> Procedure[tuple[Entry | None, list[bytes]]]:
        """Run a round's blocks, and return the state to write and their replies."""
        gateway, key, entry = self._gateway, current.key, entry_of(current)
        ends_s = gateway.monotonic() + ROUND_S
        value_bytes_max = gateway.config.limits.value_bytes_max
        written: Entry | None = None
        replies = []
        for block, watch, _ in self.blocks:
            attempt = Attempt(block, key, written or entry, gateway.now_us(), value_bytes_max)
            revisions = {} if written else {key: current.revision}
            if rejection := watch.rejection(revisions, block.protocol):
                result = AttemptResult(None, rejection)
            elif block.scripts:
                result = yield partial(self._run_in_worker, attempt)
            else:
                result = run_attempt(attempt)
            written = result.written or written
            replies.append(result.reply)
            if gateway.monotonic() >= ends_s:
                break
        self._round_size = len(replies)
        return written, replies

    def _run_in_worker(
        self,
        attempt: Attempt,
        key: bytes,
        timeout_s: float | None,
        on_done: OnDone[AttemptResult],
    ) -> None:
        worker = self._gateway.script_worker
        assert worker is not None
        worker.submit(attempt, timeout_s, lambda result: on_done(LocalResult(key, result)))
