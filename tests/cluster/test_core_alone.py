"""A test that kvctl's four main uses work when no process can import an extension."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.dashboard.end_to_end.terminal import ROOT, Terminal
from tests.support.waiting import DEADLINE_S

STARTUP_HOOK = """\
import sys
from tests.support.code_layout import is_extension

class ExtensionBlocker:
    def find_spec(self, name, path, target=None):
        if is_extension(name):
            raise ImportError(f"{name} is blocked")

sys.meta_path.insert(0, ExtensionBlocker())
"""


def shell(script: str, exit_code: int = 0) -> subprocess.CompletedProcess[str]:
    prelude = 'set -eo pipefail; kvctl() { "$0" -m kvctl "$@"; }; '
    done = subprocess.run(
        ["bash", "-c", prelude + script, sys.executable],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done


@pytest.mark.long
def test_the_core_works_without_the_extensions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sitecustomize.py").write_text(STARTUP_HOOK)
    monkeypatch.setenv("PYTHONPATH", f"{tmp_path}{os.pathsep}{ROOT}")
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    assert "kvctl.extensions.lab is blocked" in shell("kvctl lab --help", exit_code=74).stderr

    shell("kvctl up")
    try:
        shell("kvctl put user:1 alice; kvctl kill n1 --for 1s")
        assert shell("kvctl get user:1").stdout.strip() == "alice"
        shell("kvctl dump | sed s/user:1/user:2/ | kvctl load; kvctl update user:2 -- tr a-z A-Z")
        assert shell("kvctl get user:2").stdout.strip() == "ALICE"
        shell("kvctl --help; kvctl schema history; kvctl bench --time 200ms --keys 10")
        with Terminal(["dashboard"]) as terminal:
            terminal.until(lambda text: text.count("● up") == 5)  # The timer has restarted n1.
            terminal.press("q")
            assert terminal.wait_for_exit() == 0
    finally:
        shell("kvctl down --purge")
    assert "HOLDS" in shell("kvctl demo partition --timing fast").stdout
