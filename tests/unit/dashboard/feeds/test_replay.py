"""Tests for recording a feed and replaying it from any point in time."""

import asyncio
import json
import os
import stat
from pathlib import Path

import pytest

from kvctl.analysis.cluster_view.observation import EventsMissed, Observation
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.base import FeedError
from kvctl.dashboard.feeds.recorder import EVENTS_PER_S_MAX, FeedRecorder
from kvctl.dashboard.feeds.recording import CHECKPOINT_EVERY, Recording
from kvctl.dashboard.feeds.replay import ReplayFeed, read_recording
from kvctl.errors import NewerFormatError
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    event,
    no_response,
    node_response,
    put_observation,
    view_after,
)


class ReducingSink:
    """A feed sink that reduces observations into a view and counts seeks."""

    view = ClusterView()
    jumps = 0

    def observe(self, observation: Observation) -> None:
        self.view = reduce(self.view, observation)

    def replace(self, view: ClusterView) -> None:
        self.jumps += 1
        self.view = view


def outage_observations() -> list[Observation]:
    observations = all_up()
    for second in range(2, 200):
        at_ms = BEGAN_MS + second * 1000
        observations += [node_response(name, at_ms, keys=second) for name in NAMES[1:]]
        observations.append(no_response("n1", at_ms))
        observations.append(
            event("n2", second, "hint_stored", at_ms=at_ms, target="n1", queued=second)
        )
    return [*observations, put_observation("k", BEGAN_MS + 200_000, n4="n1")]


def record_and_read(path: Path, observations: list[Observation]) -> Recording:
    with FeedRecorder(path, cluster="demo", began_ms=BEGAN_MS) as recorder:
        for observation in observations:
            recorder.record(observation)
    return read_recording(path)


@pytest.mark.slow
def test_recording_keeps_every_observation_and_replays_from_any_time(tmp_path: Path) -> None:
    observations = outage_observations()
    recording = record_and_read(tmp_path / "r", observations)
    assert recording.between(0, recording.ended_ms) == observations
    assert stat.S_IMODE((tmp_path / "r").stat().st_mode) == 0o600
    assert len(observations) > 3 * CHECKPOINT_EVERY, "or checkpoints would not be used"
    for second in (0, 1, 5, 64, 150, 300):
        moment_ms = BEGAN_MS + second * 1000
        expected = view_after(
            *(observation for observation in observations if observation.at_ms <= moment_ms)
        )
        assert recording.view_at(moment_ms) == expected

    feed, sink = ReplayFeed(recording, clock=lambda: 0), ReducingSink()

    async def play() -> None:
        task = asyncio.create_task(feed.run(sink))
        await asyncio.sleep(0)
        feed.advance(3000)
        feed.seek(BEGAN_MS + 100_000)
        feed.advance(1000)
        task.cancel()

    asyncio.run(play())
    assert feed.position_ms == BEGAN_MS + 101_000
    assert sink.jumps == 2, "to the beginning, and where it was sent"
    assert sink.view == recording.view_at(BEGAN_MS + 101_000)
    feed.seek(0)
    assert feed.position_ms == BEGAN_MS
    feed.advance(10**9)
    assert feed.ended


def test_stored_sibling_clocks_keep_their_field_names(tmp_path: Path) -> None:
    record_and_read(tmp_path / "r", all_up())
    version = {"dot": ["n4", 2], "value": "plum", "enc": "utf-8", "is_cut": False, "bytes": 4}
    version |= {"written_ms": BEGAN_MS, "clock": {"version": {"n4": 2}, "unseen": [["n4", 1, 1]]}}
    key = {"key": "cart", "clock": [["n4", 2]], "versions": [version]}
    with (tmp_path / "r").open("a") as file:
        print(json.dumps({"type": "conflicts", "at_ms": BEGAN_MS + 5000, "keys": [key]}), file=file)
    recording = read_recording(tmp_path / "r")
    clock = recording.between(0, recording.ended_ms)[-1].keys[0].versions[0].clock
    assert (clock.has_seen(("n4", 2)), clock.has_seen(("n4", 1))) == (True, False)


def test_event_rate_is_limited_and_dropped_events_are_counted(tmp_path: Path) -> None:
    burst = [event("n1", seq, "x") for seq in range(1, EVENTS_PER_S_MAX + 31)]
    recording = record_and_read(
        tmp_path / "r", [*all_up(), *burst, node_response("n1", BEGAN_MS + 5000)]
    )
    assert EventsMissed(BEGAN_MS + 5000, 30) in recording.between(0, recording.ended_ms)
    view = recording.view_at(recording.ended_ms)
    assert (view.events_missed, len(view.events)) == (30, EVENTS_PER_S_MAX)


def test_truncated_recording_ends_at_the_last_complete_line(tmp_path: Path) -> None:
    record_and_read(tmp_path / "r", all_up())
    (tmp_path / "r").write_bytes((tmp_path / "r").read_bytes()[:-20])
    truncated = read_recording(tmp_path / "r")
    assert truncated.between(0, truncated.ended_ms) == all_up()[:-1]
    assert truncated.is_truncated


HEAD = b'{"format":"kvctl-recording","version":1,"cluster":"demo","began_ms":1}\n'


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "is empty"),
        (b"hello\n", "is not a dashboard recording"),
        (b'{"format":"x","version":1}\n', "is not a dashboard recording"),
        (b"\xff\n", "is not a dashboard recording"),
        (HEAD, "nothing to replay: .* ends"),
        (HEAD + b'{"type": "clus', "nothing to replay: .* is truncated"),
        (HEAD + b'{"type": "answer"}\n', "line 2 of"),
        (HEAD.replace(b'"version":1', b'"version":2'), "version 2"),
    ],
)
def test_invalid_recording_is_rejected(tmp_path: Path, content: bytes, reason: str) -> None:
    (tmp_path / "r").write_bytes(content)
    with pytest.raises((FeedError, NewerFormatError), match=reason):
        read_recording(tmp_path / "r")


def test_recorder_does_not_overwrite_an_existing_file(tmp_path: Path) -> None:
    (tmp_path / "r").write_bytes(b"mine")
    with pytest.raises(FeedError, match="cannot record"):
        FeedRecorder(tmp_path / "r", cluster="demo", began_ms=BEGAN_MS)
    assert (tmp_path / "r").read_bytes() == b"mine"


def test_full_disk_stops_the_recording_without_raising(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_with_disk_full(descriptor: int, data: bytes) -> int:
        raise OSError(28, "No space left on device")

    with FeedRecorder(tmp_path / "r", cluster="demo", began_ms=BEGAN_MS) as recorder:
        monkeypatch.setattr(os, "write", fail_with_disk_full)
        for name in ("n1", "n2"):
            recorder.record(node_response(name, BEGAN_MS))
    assert recorder.problem == "recording stopped: No space left on device"
