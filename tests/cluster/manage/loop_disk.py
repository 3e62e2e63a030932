"""A kvctl home on a loop-mounted ext4 image, whose power a test can cut.

The image file receives only what ext4 has written to its device, so a copy of it lacks the page
cache, like a disk after a power failure. Commands see a new boot ID through a mount namespace.
"""

import json
import os
import subprocess
import sys
import uuid
from contextlib import suppress
from pathlib import Path

import psutil

IMAGE_BYTES = 1 << 30
_WITH_BOOT_ID = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'


def _run(*command):
    subprocess.run(command, check=True, capture_output=True, text=True)


class LoopDisk:
    def __init__(self, directory: Path) -> None:
        """Create and mount the image. Raises `OSError` or `CalledProcessError` without root."""
        self._image, self._mount = directory / "image", directory / "mount"
        self._boot_id = directory / "boot_id"
        self._namespace = ["unshare", "--mount", "sh", "-c", _WITH_BOOT_ID, self._boot_id]
        self.home = self._mount / "home"
        self._boot_id.touch()
        _run(*self._namespace, "true")
        self._mount.mkdir()
        self._image.touch()
        os.truncate(self._image, IMAGE_BYTES)
        _run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0", self._image)
        self._boot()

    def _boot(self) -> None:
        self._boot_id.write_text(str(uuid.uuid4()))
        _run("mount", "-o", "loop,commit=600", self._image, self._mount)

    def spawn(self, *arguments: str) -> subprocess.Popen:
        """Start a kvctl command."""
        return subprocess.Popen(
            [*self._namespace, sys.executable, "-m", "kvctl", *arguments, "-o", "json"],
            env={**os.environ, "KVCTL_HOME": str(self.home), "KVCTL_TEST_DISK": str(self._image)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def kvctl(self, *arguments: str) -> dict:
        """Run a kvctl command that must succeed, and return its output."""
        process = self.spawn(*arguments)
        output, errors = process.communicate(timeout=120)
        assert process.returncode == 0, (arguments, output, errors)
        return json.loads(output)

    def kill_processes(self) -> None:
        """Kill everything that `spawn` has started, directly or not."""
        while processes := [
            process
            for process in psutil.process_iter(["environ"])
            if (process.info["environ"] or {}).get("KVCTL_TEST_DISK") == str(self._image)
        ]:
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            psutil.wait_procs(processes, timeout=0.5)

    def cut_power(self, *, after_journal_commit: bool = True) -> None:
        """Kill the processes, lose the page cache, and boot again.

        A journal commit, which ext4 normally makes every five seconds, saves the metadata of files
        but not their content.
        """
        self.kill_processes()
        if after_journal_commit:
            with (self._mount / uuid.uuid4().hex).open("w") as file:
                os.fsync(file.fileno())
        copy, copied_ns = self._image.with_name("copy"), 0
        while (modified_ns := self._image.stat().st_mtime_ns) != copied_ns:
            _run("cp", "--sparse=always", self._image, copy)
            copied_ns = modified_ns
        _run("umount", "--lazy", self._mount)
        copy.replace(self._image)
        self._boot()

    def close(self) -> None:
        self.kill_processes()
        _run("umount", "--lazy", self._mount)
        self._image.unlink()
