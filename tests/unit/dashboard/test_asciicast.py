"""Tests for `kvctl dashboard --cast` that need no running dashboard."""

import io
import json
from pathlib import Path

import pytest

from kvctl.cli.app import main
from kvctl.dashboard import asciicast
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.errors import ExitCode, OutputError
from tests.support.waiting import DEADLINE_S
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, all_up

pytestmark = pytest.mark.ci


def test_a_replay_that_exits_early_is_an_error_and_its_output_is_kept() -> None:
    cast = io.StringIO()
    with pytest.raises(OutputError):
        asciicast.write_cast(cast, ["stty", "size"], seconds=DEADLINE_S, title="demo")
    header, *events = map(json.loads, cast.getvalue().splitlines())
    output = "".join(text for _, _, text in events)
    assert output.split() == [str(header["height"]), str(header["width"])]


def test_the_capture_ends_on_time_if_the_replay_is_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(asciicast, "LAST_FRAME_S", 0.01)
    cast, command = io.StringIO(), ["sh", "-c", "printf x; exec cat"]
    assert asciicast.write_cast(cast, command, seconds=0, title="demo") == 1
    assert json.loads(cast.getvalue().splitlines()[-1]) == [0, "o", "x"]


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ("--replay recording --cast existing", ExitCode.FAILED),
        ("--replay missing --cast new", ExitCode.FAILED),
        ("--replay recording --cast new --port 8000", ExitCode.USAGE),
    ],
)
def test_a_rejected_export_changes_no_file(
    options: str, code: ExitCode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("existing").write_bytes(b"mine")
    with FeedRecorder(Path("recording"), cluster="demo", began_ms=BEGAN_MS) as recorder:
        for observation in all_up():
            recorder.record(observation)
    assert main(["dashboard", *options.split()]) == code
    assert Path("existing").read_bytes() == b"mine"
    assert not Path("new").exists()
