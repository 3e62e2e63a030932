"""Tests that parallel commands, many clients and PID namespaces can share a machine."""

import fcntl
import json
import os
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

pytestmark = pytest.mark.long

KVCTL = (sys.executable, "-m", "kvctl")
UNSHARE = ("unshare", "--user", "--map-current-user", "--pid", "--fork", "--mount-proc")


@pytest.fixture
def home(tmp_path, monkeypatch):
    """An empty `KVCTL_HOME` with no selected cluster. Its clusters are deleted afterward."""
    path = tmp_path / "home"
    monkeypatch.setenv("KVCTL_HOME", str(path))
    for name in ("KVCTL_CLUSTER", "CI"):
        monkeypatch.delenv(name, raising=False)
    yield path
    for config in path.glob("clusters/*/cluster.json"):
        run(f"-c {config.parent.name} down --purge")


def run(line):
    subprocess.run([*KVCTL, *line.split()], stdin=subprocess.DEVNULL, check=True, timeout=120)


def test_parallel_commands_wait_while_the_registry_lock_changes_hands(home):
    home.mkdir(mode=0o700)
    with ExitStack() as stack:
        with (home / "registry.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            commands = [
                stack.enter_context(subprocess.Popen([*KVCTL, *line.split()]))
                for line in ("-c c1 up -n 1", "-c c2 up -n 1 --timeout 5m")
            ]
            while not any(home.glob("clusters/*/cluster.json")):
                assert all(command.poll() is None for command in commands)
                time.sleep(0.05)
            for _ in range(55):  # Other commands win the lock for 11 seconds.
                holder = {"pid": os.getpid(), "command": "up", "since_ms": int(time.time() * 1000)}
                os.pwrite(lock.fileno(), json.dumps(holder).encode(), 0)
                time.sleep(0.2)
        assert [command.wait(120) for command in commands] == [0, 0]


FIFTY_THREADS = """
import resource, threading
from concurrent.futures import ThreadPoolExecutor
import kvctl

resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
connected = threading.Barrier(50, timeout=60)

def work(number):
    try:
        client = kvctl.connect(timeout_s=60)
        client.put(f"key{number}", "value")
    finally:
        connected.wait()
    client.close()

with ThreadPoolExecutor(50) as pool:
    list(pool.map(work, range(50)))
"""


def test_fifty_threads_with_a_client_each_fit_in_1024_open_files(home):
    run("up -n 5")
    subprocess.run([sys.executable, "-c", FIFTY_THREADS], check=True, timeout=120)


def test_the_host_manages_a_cluster_in_a_pid_namespace(home):
    if not shutil.which("unshare") or subprocess.call([*UNSHARE, "true"]):
        pytest.skip("this user cannot create a PID namespace")
    script = '"$@" up -n 2 && echo started && read line'
    command, pipe = [*UNSHARE, "sh", "-c", script, "sh", *KVCTL], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as container:
        assert "started\n" in container.stdout
        for line in ("pause n1", "kill n2", "resume n1", "down"):
            run(line)
