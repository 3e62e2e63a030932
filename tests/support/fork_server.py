"""Start kvctl's processes by forking an interpreter that has already imported them (Linux only).

Imports take about 0.3 s of CPU time in every node, gateway, command and nested pytest run, which is
more than most of them spend on their test. While `ForkServer.patch` is active, `subprocess` gets
`python -m MODULE` from this server instead. The result is still a separate child of the caller,
with its own command line, environment, working directory, standard streams and resource limits.

Anything that a fork cannot reproduce, such as another `PYTHONPATH`, starts a new interpreter as
usual. So does every process of a test with the `fresh_interpreters` fixture, and of a run
with `--long`.
"""

from __future__ import annotations

import atexit
import ctypes
import gc
import importlib
import io
import os
import pickle
import pkgutil
import resource
import runpy
import select
import signal
import socket
import struct
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from kvctl.cluster.processes.spawn import _adopting_orphans

_PARENT_MODULES = ("kvctl", "pytest")
"""Modules that start further processes, and therefore get a server of their own."""
_MODULES = (*_PARENT_MODULES, "kvctl.deferred", "kvctl_node", "kvctl_node.launcher")
_PRELOADED = (
    "kvctl.api", "kvctl.autoscaler.daemon", "kvctl.cli.app", "kvctl.cluster.engine",
    "kvctl.gateway.http.server", "kvctl.gateway.redis.server", "kvctl_node.server",
    "pytest", "redis", "rich.table",
)  # fmt: skip
_STARTUP_VARIABLES = (b"PYTHON", b"LANG", b"LC_", b"LD_", b"TZ", b"COVERAGE_")
_LIMITS = (resource.RLIMIT_NOFILE, resource.RLIMIT_FSIZE, resource.RLIMIT_AS)
_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
_REQUEST_BYTES_MAX = 65536
_PR_SET_MM, _PR_SET_MM_MAP = 35, 14
_fork_exec = subprocess._fork_exec


class ForkServer:
    """The connection to a server, which must be a child of this process."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._state = _startup_state(os.environb)
        self._lock = threading.Lock()

    @property
    def is_running(self) -> bool:
        """False once the server has exited, as it does if the kernel lacks a feature."""
        hangup = select.poll()
        hangup.register(self._connection, select.POLLHUP)
        return not hangup.poll(0)

    def patch(self):
        """Return a context manager in which `subprocess` uses this server."""
        return mock.patch("subprocess._fork_exec", self._start_process)

    def _start_process(self, *call) -> int:
        """Replace `_posixsubprocess.fork_exec`, which takes only positional arguments."""
        words, _, _, kept_descriptors, directory, variables = call[:6]
        stdin, _, _, stdout, _, stderr, _, _, _, new_session = call[6:16]
        command = list(map(os.fsdecode, words))
        environment = dict(
            os.environb if variables is None else (entry.split(b"=", 1) for entry in variables)
        )
        request = SimpleNamespace(
            command=command,
            environment=environment,
            new_session=new_session,
            limits={limit: resource.getrlimit(limit) for limit in _LIMITS},
        )
        can_fork = (
            _module_arguments(command)
            and len(kept_descriptors) == 1  # Popen's own error pipe
            and all(option in (None, -1) for option in call[16:22])  # preexec_fn, user and so on
            and _startup_state(environment) == self._state
            and len(pickle.dumps(request)) <= _REQUEST_BYTES_MAX
        )
        if can_fork:
            streams = [own if fd == -1 else fd for own, fd in enumerate((stdin, stdout, stderr))]
            with suppress(OSError):  # The usual path reports a missing directory, for example.
                if pid := self._fork(request, directory or ".", streams):
                    return pid
        return _fork_exec(*call)

    def _fork(self, request: SimpleNamespace, directory: str, streams: list[int]) -> int:
        """Return the PID of the new process, or 0 if the server did not start one."""
        reader, writer = os.pipe()
        with self._lock, _adopting_orphans(), os.fdopen(reader, "rb") as reply:
            with ExitStack() as stack:
                stack.callback(os.close, writer)
                stack.callback(os.close, opened := os.open(directory, os.O_PATH))
                descriptors = [writer, opened, *streams]
                socket.send_fds(self._connection, [pickle.dumps(request)], descriptors)
            return int(reply.read() or 0)


def start_server(stack: ExitStack) -> ForkServer:
    """Start a server that runs until `stack` is closed."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        command = [sys.executable, "-P", __file__]
        process = subprocess.Popen(command, stdin=theirs, stdout=subprocess.DEVNULL, cwd="/")
    stack.enter_context(process)
    stack.callback(process.kill)
    return ForkServer(stack.enter_context(ours))


def without_server():
    """Return a context manager in which every process starts a new interpreter."""
    return mock.patch("subprocess._fork_exec", _fork_exec)


def _module_arguments(command: list[str]) -> list[str]:
    """Return the words after `python [-P] -m`, or none if the server cannot run the command."""
    match command:
        case [sys.executable, "-m", module, *rest] | [sys.executable, "-P", "-m", module, *rest]:
            return [module, *rest] if module in _MODULES else []
    return []


def _startup_state(environment) -> tuple[object, ...]:
    """Return what a forked process would get from the server rather than from its caller."""
    return (
        os.getpid(),
        {name: value for name, value in environment.items() if name.startswith(_STARTUP_VARIABLES)},
        [signal.getsignal(number) is signal.SIG_IGN for number in _SIGNALS],
        signal.pthread_sigmask(signal.SIG_BLOCK, []),
        Path("/proc/self/status").read_text().partition("Umask:")[2].split()[:1],
    )


def _serve(connection: socket.socket) -> list[str]:
    """Serve requests until the caller exits. Return only in a new process, with its command."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The server shares its caller's process group.
    while True:
        message, descriptors, _, _ = socket.recv_fds(connection, _REQUEST_BYTES_MAX, 5)
        if not message:
            os._exit(0)
        if intermediate := os.fork():
            os.waitpid(intermediate, 0)  # The caller has now adopted the new process.
            _close(descriptors)
            continue
        if os.fork():
            os._exit(0)
        connection.close()
        request = pickle.loads(message)
        if request.new_session:
            os.setsid()
        own_server = None
        if _module_arguments(request.command)[0] in _PARENT_MODULES:
            own_server, connection = socket.socketpair(type=socket.SOCK_SEQPACKET)
            if os.fork() == 0:
                own_server.close()
                _close(descriptors)
                continue
            connection.close()
        _become(request, descriptors)
        if own_server:
            subprocess._fork_exec = ForkServer(own_server)._start_process
        return request.command


def _close(descriptors: list[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)


def _become(request: SimpleNamespace, descriptors: list[int]) -> None:
    """Give this process the requested state, and report its PID."""
    reply, directory, *streams = descriptors
    os.fchdir(directory)
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        os.dup2(streams[number], number)
        old = getattr(sys, name)
        buffering = 0 if isinstance(old.buffer, io.FileIO) else -1  # PYTHONUNBUFFERED
        file = os.fdopen(number, old.buffer.mode, buffering, closefd=False)
        by_line = name == "stderr" or file.isatty()
        stream = io.TextIOWrapper(file, old.encoding, old.errors, "\n", by_line, old.write_through)
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)
    os.environb.clear()
    os.environb.update(request.environment)
    for limit, values in request.limits.items():
        resource.setrlimit(limit, values)
    _publish(request.command)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.write(reply, b"%d" % os.getpid())
    _close(descriptors)


def _publish(command: list[str]) -> None:
    """Show the command line and environment in /proc, where kvctl and the leak check read them.

    See `struct prctl_mm_map` in prctl(2), and the field numbers in proc_pid_stat(5).
    """
    arguments = b"".join(os.fsencode(word) + b"\0" for word in command)
    text = arguments + b"".join(b"%s=%s\0" % entry for entry in os.environb.items())
    libc = ctypes.CDLL(None, use_errno=True)
    libc.malloc.restype = libc.sbrk.restype = ctypes.c_void_p
    prctl, start = libc.prctl, libc.malloc(len(text))
    ctypes.memmove(start, text, len(text))
    stat = dict(enumerate(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split(), 3))
    unchanged = [*(int(stat[field]) for field in (26, 27, 45, 46, 47)), libc.sbrk(0), int(stat[28])]
    middle, end = start + len(arguments), start + len(text)
    layout = struct.pack("11QPIi", *unchanged, start, middle, middle, end, 0, 0, -1)
    if prctl(_PR_SET_MM, _PR_SET_MM_MAP, layout, len(layout), None):
        raise OSError(ctypes.get_errno(), "cannot change the command line")


def _main() -> None:
    try:
        _publish(sys.orig_argv)
    except OSError:
        return  # The kernel does not support this, so the caller starts its processes as usual.
    gc.disable()
    for name in _PRELOADED:
        with suppress(ModuleNotFoundError):  # aiohttp and redis are optional
            importlib.import_module(name)
    commands = importlib.import_module("kvctl.cli.commands")
    for found in pkgutil.iter_modules(commands.__path__, f"{commands.__name__}."):
        importlib.import_module(found.name)
    gc.freeze()
    gc.unfreeze = lambda: None  # A node would scan, and so copy, the whole heap when it exits.
    gc.enable()
    connection = socket.socket(fileno=os.dup(0))
    os.dup2(1, 0)  # /dev/null
    _run(_serve(connection))


def _run(command: list[str]) -> None:
    """Run the command's module. Like `multiprocessing`, exit without tearing down the modules."""
    sys.orig_argv, sys.argv = command, _module_arguments(command)
    if command[1] != "-P":
        sys.path.insert(0, str(Path.cwd()))
    if sys.argv[0] == "pytest":  # which warns that the plugin's package is already imported
        sys.argv.insert(1, "-Wignore::pytest.PytestAssertRewriteWarning")
    try:
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
    except SystemExit as error:
        if not isinstance(error.code, int):
            raise
        threading._shutdown()
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(error.code)


if __name__ == "__main__":
    _main()
