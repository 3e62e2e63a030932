"""A process for each solution, with limits on its CPU time, memory and wall time.

Every worker is forked from the same parent state, so no solution can affect another. The time limit
counts CPU time, which keeps a verdict from depending on what else the machine is running. The
parent must not start a thread, because a worker would inherit any lock that the thread holds.

A worker enforces its own limits, so it ends even if the parent is killed. A profiling timer checks
its CPU time, its memory (macOS does not enforce `RLIMIT_AS`) and that its parent is still there. If
the worker blocks, or never returns to the interpreter, SIGALRM ends it.
"""

import multiprocessing
import os
import resource
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from multiprocessing.connection import Connection, wait
from typing import NoReturn

import msgspec

from kvctl.extensions.lab.grading.grader import Grader, Submission, Verdict
from kvctl.extensions.lab.puzzles.puzzle import Puzzle
from kvctl.schemas.lab import LabGrade
from kvctl.text.durations import format_duration

CPU_S_DEFAULT = 10.0
WALL_S_EXTRA = 60.0
"""How long a worker may spend off the CPU, in addition to its CPU time."""
MEMORY_BYTES_MAX = 512 * 2**20
WORKERS_MAX = 8
_CHECK_INTERVAL_S = 0.02


def grade_all(
    puzzle: Puzzle, submissions: Sequence[Submission], cpu_s: float = CPU_S_DEFAULT
) -> Iterator[LabGrade]:
    """Grade the submissions in parallel, and yield their grades in order."""
    slots = min(os.process_cpu_count() or 1, WORKERS_MAX)
    running: dict[int, _Worker] = {}
    finished: dict[int, LabGrade] = {}
    started = 0
    try:
        for index in range(len(submissions)):
            while index not in finished:
                while started < len(submissions) and len(running) < slots:
                    running[started] = _Worker(puzzle, submissions[started], cpu_s)
                    started += 1
                ready = wait([worker.results for worker in running.values()])
                for done in [key for key, worker in running.items() if worker.results in ready]:
                    finished[done] = running.pop(done).finish()
            yield finished.pop(index)
    finally:
        for worker in running.values():
            worker.stop()


class _Worker:
    """The parent's handle on a process that grades one submission."""

    def __init__(self, puzzle: Puzzle, submission: Submission, cpu_s: float) -> None:
        self._submission, self._wall_s = submission, cpu_s + WALL_S_EXTRA
        context = multiprocessing.get_context("fork")
        self.results, sender = context.Pipe(duplex=False)
        self._process = context.Process(
            target=_work, args=(puzzle, submission, cpu_s, self._wall_s, sender)
        )
        with sender:
            self._process.start()

    def finish(self) -> LabGrade:
        """Return the grade, or one that explains why the process ended without it."""
        try:
            return msgspec.json.decode(self.results.recv_bytes(), type=LabGrade)
        except EOFError:
            self._process.join()
            code = self._process.exitcode or 0
            if code == -signal.SIGALRM:
                reason = f"grading took more than {format_duration(self._wall_s)} of wall time"
                return self._submission.grade(Verdict.LIMIT, reason)
            how = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
            return self._submission.grade(Verdict.ERROR, f"the grading process {how}")
        finally:
            self.stop()

    def stop(self) -> None:
        self._process.kill()
        self._process.join()
        self._process.close()
        self.results.close()


def _work(
    puzzle: Puzzle, submission: Submission, cpu_s: float, wall_s: float, sender: Connection
) -> None:
    """Grade a submission within the limits, send the grade to the parent, and exit."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.setitimer(signal.ITIMER_REAL, wall_s)
    grader = Grader(puzzle, submission)
    parent = multiprocessing.parent_process()
    cpu_end_s, memory_end = time.process_time() + cpu_s, _peak_memory() + MEMORY_BYTES_MAX

    def report(grade: LabGrade) -> NoReturn:
        signal.signal(signal.SIGPROF, signal.SIG_IGN)
        try:
            sender.send_bytes(msgspec.json.encode(grade))
        finally:
            os._exit(0)

    def check_limits(*_: object) -> None:
        if parent is not None and os.getppid() != parent.pid:
            os._exit(1)
        if time.process_time() > cpu_end_s:
            excess = f"{format_duration(cpu_s)} of CPU time"
        elif _peak_memory() > memory_end:
            excess = f"{MEMORY_BYTES_MAX // 2**20} MiB of memory"
        else:
            return
        report(grader.conclude(Verdict.LIMIT, f"the solution needs more than {excess}"))

    signal.signal(signal.SIGPROF, check_limits)
    signal.setitimer(signal.ITIMER_PROF, _CHECK_INTERVAL_S, _CHECK_INTERVAL_S)
    try:
        grade = grader.run()
    except Exception as error:  # noqa: BLE001 - reported as this submission's verdict
        grade = grader.conclude(Verdict.ERROR, f"internal error: {type(error).__name__}: {error}")
    report(grade)


def _peak_memory() -> int:
    """Return the peak resident size of this process in bytes."""
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024
