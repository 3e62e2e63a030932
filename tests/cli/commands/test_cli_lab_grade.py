"""Tests for puzzle files, `kvctl lab check` and `kvctl lab grade`."""

import csv
import gzip
import io
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import jsonschema
import pytest

from kvctl.extensions.lab.grading import grader, workers
from kvctl.extensions.lab.grading.directories import find_submissions
from kvctl.extensions.lab.puzzles.progress import FILE
from kvctl.extensions.lab.puzzles.puzzle import all_puzzles
from kvctl.paths import home_directory
from tests.cli.cli_run import Command
from tests.support.program_commands import program_commands

# These tests run the command inside pytest, which has threads. The real command has none.
pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]

HEADER = """\
# Stale
# Make a client read a stale value.
# not allowed: crash, set rm, --blind
cluster r=1 w=1 seed=7
"""
GOAL = "expect old(cart) > 0 and acked(cart) = 2\n"
STEPS = "put cart apples\nsettle\nput cart pears --via n1\nget cart --via n2\n"

SUBMISSIONS = {
    # name: (content, verdict, line, part of the reason)
    "plain": (STEPS, "passed", 4, "read apples after"),
    "saved": (f"cluster seed=7 w=1 r=1 # mine\n{STEPS}here\nsettle\n", "passed", 5, ""),
    "copy-of-puzzle": (HEADER + STEPS + GOAL, "passed", 8, ""),
    "own-expect-fails": (f"expect acked(cart) > 5\n{STEPS}", "passed", 5, ""),
    "similar-step": (f"set add other set\n{STEPS}", "passed", 5, ""),
    "bom": (STEPS.encode("utf-8-sig"), "passed", 4, ""),
    "crlf": (STEPS.replace("\n", "\r\n"), "passed", 4, ""),
    "cr": (STEPS.replace("\n", "\r"), "passed", 4, ""),
    "utf-16": (STEPS.replace("\n", "\r\n").encode("utf-16"), "passed", 4, ""),
    "utf-16-no-bom": (STEPS.encode("utf-16-be"), "passed", 4, ""),
    "pasted": (STEPS.replace(" ", "\u00a0"), "passed", 4, ""),
    "latin-1-comment": (f"# José\n{STEPS}".encode("latin-1"), "passed", 5, ""),
    "empty": ("", "unsolved", None, "expected old(cart) > 0, got 0"),
    "fresh-read": ("put cart a\nsettle\nget cart\n", "unsolved", None, "old(cart)"),
    "half": ("put cart a --via n1\nget cart --via n2\n", "unsolved", None, "acked(cart) = 2"),
    "other-key": (STEPS.replace("cart", "bag"), "unsolved", None, "old(cart)"),
    "curly-key": (STEPS.replace("cart pears", "“cart” pears"), "unsolved", None, "in “cart” "),
    "curly-value": ("put cart “ripe pears”\n", "invalid", 1, "typographic quotes"),
    "own-goal": ("put cart a\nexpect acked(cart) = 1\n", "unsolved", None, "old(cart)"),
    "only-the-goal": (HEADER + GOAL, "unsolved", None, "old(cart)"),
    "banned-step": (f"crash n3\n{STEPS}", "forbidden", 1, "crash is not allowed"),
    "banned-after-goal": (f"{STEPS}crash n3\n", "forbidden", 5, "crash"),
    "alias": (f"kill n3\n{STEPS}", "forbidden", 1, "kill (a synonym for crash) is not"),
    "attached-value": ("put cart a --mode=sloppy\n", "forbidden", 1, "--mode is not"),
    "quoted-step": (f"'cr'ash n3\n{STEPS}", "forbidden", 1, "crash"),
    "quoted-option": ("put cart a '--blind'\n", "forbidden", 1, "--blind"),
    "one-dash": ("put cart a -bl\\ind\n", "forbidden", 1, "--blind"),
    "two-words": ("set 'rm' cart a\n", "forbidden", 1, "set rm"),
    "own-rules": (f"# not allowed:\n# allowed: set\nset r=2\n{STEPS}", "forbidden", 3, "set is"),
    "own-quorum": ("get cart -r 1\n", "forbidden", 1, "-r"),
    "own-mode": ("put cart a --mode sloppy\n", "forbidden", 1, "--mode"),
    "new-node": (f"add\n{STEPS}", "forbidden", 1, "add"),
    "own-cluster": (f"cluster r=1 w=1 seed=7 nodes=5\n{STEPS}", "forbidden", 1, "`cluster` line"),
    "own-seed": (f"cluster r=1 w=1 seed=8\n{STEPS}", "forbidden", 1, "`cluster r=1 w=1 seed=7`"),
    "late-cluster": (f"{STEPS}'cluster' r=3\n", "forbidden", 5, "`cluster` line"),
    "joined-verb": ("'set add' x cart a\n", "invalid", 1, "unknown step"),
    "write-file": (f"{STEPS}save written.lab\n", "invalid", 5, "unknown step 'save'"),
    "apostrophes": (f"cr'as'h n3\n{STEPS}", "invalid", 1, "unescaped apostrophes"),
    "shell": ("$(touch written.lab)\n", "invalid", 1, "unknown step"),
    "open-quote": ("put cart 'a\n", "invalid", 1, "unclosed"),
    "impossible": ("put cart a\nwipe n1\n", "invalid", 2, "n1 is still running"),
    "huge-cluster": ("cluster nodes=99999999999\n", "invalid", 1, "nodes must be at most"),
    "huge-fill": (f"fill {'9' * 900}\n", "invalid", 1, "COUNT must be"),
    "huge-time": (f"time {'9' * 900}\n", "invalid", 1, "at most one year"),
    "binary": (bytes(range(128, 256)), "invalid", 1, "not valid UTF-8"),
    "gzip": (gzip.compress(STEPS.encode()), "invalid", 1, "UTF-8"),
    "cut-utf-16": (STEPS.encode("utf-16")[:-1], "invalid", None, "invalid UTF-16"),
    "a-year": ("time 365d\n", "limit", 1, "simulated time"),
    "many-minutes": ("settle 4m\n" * 3, "limit", 3, "simulated time"),
    "long-bench": ("bench --time 1d\n", "limit", 1, "simulated time"),
    "many-steps": ("where cart\n" * 1001, "limit", 1001, "1,000 steps"),
    "long-line": (f"put cart {'a' * 1000}\n", "limit", 1, "1,000 characters"),
    "large-file": (STEPS + "#" * 2**18, "limit", None, "256 KiB"),
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write("hw.lab", HEADER + GOAL)
    write("good.lab", STEPS)


def write(name: str, content: str | bytes) -> str:
    Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
    return name


def grades(kvctl: Command, *arguments: str) -> list[dict]:
    return kvctl("lab", "grade", "hw.lab", *arguments, "-o", "jsonl").lines


def test_every_submission_gets_the_right_verdict(kvctl: Command) -> None:
    files = [write(name, content) for name, (content, *_) in SUBMISSIONS.items()]
    before = set(Path().rglob("*"))
    outcome = kvctl("lab", "grade", "hw.lab", *files, "-o", "json")
    assert outcome.code == 1
    document = outcome.document
    jsonschema.validate(document, kvctl("schema", "lab-grade").document)
    assert [(grade["file"], grade["verdict"], grade["line"]) for grade in document["grades"]] == [
        (name, verdict, line) for name, (_, verdict, line, _) in SUBMISSIONS.items()
    ]
    for grade in document["grades"]:
        assert SUBMISSIONS[grade["file"]][3] in grade["reason"], grade
        assert grade["passed"] == (grade["verdict"] == "passed")
    assert (document["passed"], document["failed"]) == (12, len(files) - 12)
    assert set(Path().rglob("*")) == before


def test_a_submission_cannot_run_a_program(kvctl: Command, tmp_path: Path) -> None:
    marker = tmp_path / "ran"
    conflict = "put k a --blind\nput k b --blind\nput doc a\nsettle\n"
    write("hw.lab", HEADER.replace(", --blind", "") + GOAL)
    files = [
        write(f"{number}.lab", f"{conflict}{line}\n")
        for number, line in enumerate(program_commands(marker))
    ]
    outcomes = [(grade["verdict"], grade["line"]) for grade in grades(kvctl, *files)]
    assert outcomes == [("invalid", 5)] * len(files)
    assert not marker.exists()


@pytest.mark.ci
def test_only_regular_files_are_read(kvctl: Command) -> None:
    os.mkfifo("fifo")
    Path("link").symlink_to("good.lab")
    *rejected, last = grades(kvctl, "fifo", "link", os.devnull, "missing", "good.lab")
    assert [(grade["verdict"], grade["reason"]) for grade in rejected] == [
        ("invalid", "fifo is a pipe"),
        ("invalid", "link is a symbolic link"),
        ("invalid", f"{os.devnull} is a device"),
        ("invalid", "cannot read missing: No such file or directory"),
    ]
    assert last["passed"]
    assert kvctl("lab", "puzzles", "fifo").code == 2


@pytest.mark.ci
def test_a_directory_is_graded_without_omitting_a_student(kvctl: Command) -> None:
    ignored = ("Ann Lee/notes/a.pdf", "Ann Lee/._hw.lab", "__MACOSX/a.lab", "ben/hw.docx")
    for name in ("Ann Lee/week 1/hw.lab", "cai/HW.LAB.txt", "dee.lab", *ignored):
        Path("class", name).parent.mkdir(parents=True, exist_ok=True)
        Path("class", name).write_text(STEPS)
    Path("class/eli").symlink_to("cai")
    Path("class/hw.lab").write_text(HEADER + GOAL)
    outcome = kvctl("lab", "grade", "class/hw.lab", "class/", "--format", "csv")
    rows = csv.DictReader(io.StringIO(outcome.stdout.decode()))
    assert [(row["file"], row["verdict"]) for row in rows] == [
        ("class/Ann Lee/week 1/hw.lab", "passed"),
        ("class/ben", "invalid"),
        ("class/cai/HW.LAB.txt", "passed"),
        ("class/dee.lab", "passed"),
        ("class/eli", "invalid"),
    ]


@pytest.mark.parametrize(
    ("files", "rows", "warned"),
    [
        ("HW1/ann/a.lab HW1/ben/a.txt index.html", "HW1/ann/a.lab HW1/ben", ""),
        ("x/HW1/ann/a.txt x/HW1/ben/a.txt", "x/HW1/ann x/HW1/ben", ""),
        ("1/a/a.lab 1/b/a.lab 1/c/a.txt 2/d/a.lab", "1/a/a.lab 1/b/a.lab 1/c 2/d/a.lab", ""),
        ("ann/a.lab ann/notes/a.txt ben/a.txt", "ann/a.lab ben", ""),
        ("1/a/a.lab 1/b/a.txt 2/c/a.lab", "1/a/a.lab 2/c/a.lab", "1/b"),
        ("HW1/ann.lab HW1/ben.txt", "HW1/ann.lab", "HW1/ben.txt"),
    ],
)
def test_students_are_found_inside_wrapper_folders(files: str, rows: str, warned: str) -> None:
    for name in files.split():
        Path("zip", name).parent.mkdir(parents=True, exist_ok=True)
        Path("zip", name).touch()
    skipped: list[Path] = []
    found = find_submissions("zip", "hw.lab", skipped)
    assert [submission.path for submission in found] == [f"zip/{row}" for row in rows.split()]
    assert skipped == [Path("zip", name) for name in warned.split()]


@pytest.mark.parametrize("option", ["", "-w 1"])
def test_a_student_is_warned_if_grading_would_reject_a_solution(
    kvctl: Command, option: str
) -> None:
    steps = f"# Ann's\nput cart a --via n1 {option}\nput cart b --via n2\nsettle\n"
    outcome = kvctl("lab", "puzzles", "two-siblings", stdin=steps.encode())
    assert (outcome.code, "would reject" in outcome.stderr) == (0, bool(option))


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize("puzzle", ["hw.lab", "old-value"])
@pytest.mark.parametrize("output", ["plain", "json"])
def test_stdin_accepts_the_same_text_as_a_file(kvctl: Command, puzzle: str, output: str) -> None:
    command = ("lab", "puzzles", puzzle, "-o", output)
    for name in ("bom", "crlf", "cr", "utf-16", "utf-16-no-bom", "pasted", "latin-1-comment"):
        data = Path(write(name, SUBMISSIONS[name][0])).read_bytes()
        assert kvctl(*command, stdin=data).code == 0, name
    invalid = kvctl(*command, stdin=b"put cart caf\xe9\n")
    assert (invalid.code, "not valid UTF-8" in invalid.stderr) == (2, True)


def test_a_builtin_puzzle_keeps_a_non_breaking_space_in_a_piped_value(kvctl: Command) -> None:
    steps = STEPS.replace("apples", "red\u00a0apples")
    outcome = kvctl("lab", "puzzles", "old-value", "-o", "json", stdin=steps.encode())
    assert (outcome.code, outcome.document["steps"]) == (0, steps.splitlines())


@pytest.mark.ci
def test_cpu_time_is_limited(kvctl: Command) -> None:
    bomb = write("bomb", "put cart a\n" + "duplicate all\n" * 60)
    first, second = grades(kvctl, bomb, "good.lab", "--timeout", "500ms")
    assert (first["verdict"], second["verdict"]) == ("limit", "passed")
    assert "500ms of CPU time" in first["reason"]


@pytest.mark.ci
def test_memory_is_limited(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workers, "MEMORY_BYTES_MAX", 32 * 2**20)
    bomb = write("bomb", f"fill 10000 k$n {'$n' * 450}\n" * 50)
    first, second = grades(kvctl, bomb, "good.lab", "--timeout", "1m")
    assert (first["verdict"], second["verdict"]) == ("limit", "passed")
    assert "32 MiB of memory" in first["reason"]


def test_steps_that_wait_count_toward_simulated_time(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grader, "SIMULATED_S_MAX", 10.0)
    [grade] = grades(kvctl, write("waits", "time\n" * 5))
    assert (grade["verdict"], grade["line"]) == ("limit", 2)


def test_a_worker_that_fails_affects_no_other(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_lines = grader.read_lines
    failures = {
        "hangs": lambda: time.sleep(600),
        "dies": lambda: signal.raise_signal(signal.SIGKILL),
        "raises": lambda: 1 / 0,
    }

    def read(path, **options):
        return failures[path]() if path in failures else read_lines(path, **options)

    monkeypatch.setattr(grader, "read_lines", read)
    found = grades(kvctl, "dies", "raises", "good.lab")
    assert [grade["verdict"] for grade in found] == ["error", "error", "passed"]
    monkeypatch.setattr(workers, "WALL_S_EXTRA", 0.0)
    [grade] = grades(kvctl, "hangs", "--timeout", "200ms")
    assert (grade["verdict"], "wall time" in grade["reason"]) == ("limit", True)


COUNTS_THREADS_AT_EACH_FORK = """
import os, psutil
from kvctl.__main__ import main

def report():
    with open("threads", "a") as file:
        print(psutil.Process().num_threads(), file=file)

os.register_at_fork(before=report)
main()
"""


@pytest.mark.ci
def test_the_command_has_one_thread_whenever_it_forks() -> None:
    """A worker could otherwise inherit a lock that another thread holds, and deadlock."""
    command = [sys.executable, "-c", COUNTS_THREADS_AT_EACH_FORK, "lab", "grade", "hw.lab"]
    controller, terminal = os.openpty()  # The progress bar needs a terminal.
    with open(controller, "rb"), open(terminal, "wb") as screen:  # noqa: PTH123
        subprocess.run([*command, *["good.lab"] * 3], stderr=screen, check=True, timeout=60)
    assert Path("threads").read_text().split() == ["1"] * 3


@pytest.mark.ci
def test_names_and_submission_text_are_escaped(kvctl: Command) -> None:
    files = [write("=1+1", STEPS), write('a\n\x1b[2J,"b"\tpassed', "put cart a --after \x1b[2J\n")]
    rows = list(
        csv.DictReader(io.StringIO(kvctl("lab", "grade", "hw.lab", *files, "--format", "csv").text))
    )
    assert [(row["file"], row["passed"], row["line"]) for row in rows] == [
        ("'=1+1", "true", "4"),
        ('a\\n\\x1b[2J,"b"\\tpassed', "false", "1"),
    ]
    assert rows[1]["reason"].startswith("\\x1b[2J has no causal context")
    plain = kvctl("lab", "grade", "hw.lab", *files).text
    assert [line.count("\t") for line in plain.splitlines()] == [4, 4]
    assert "\x1b[2J" not in plain + kvctl("lab", "grade", "hw.lab", *files, terminal=True).text
    assert grades(kvctl, os.fsdecode(b"\xff.lab"))[0]["file"] == "\\xff.lab"


def test_grading_ignores_saved_progress(kvctl: Command) -> None:
    progress = home_directory() / FILE
    progress.parent.mkdir(parents=True, exist_ok=True)
    progress.write_text("corrupt")
    assert kvctl("lab", "grade", "old-value", "good.lab").code == 0
    assert progress.read_text() == "corrupt"


@pytest.mark.ci
def test_changing_the_cluster_needs_permission(kvctl: Command) -> None:
    steps = f"set r=1\n{STEPS}"
    assert kvctl("lab", "puzzles", "old-value", stdin=steps.encode()).code == 0
    assert "forbidden" in kvctl("lab", "grade", "old-value", write("sets", steps)).text
    piped = kvctl("lab", "puzzles", "hw.lab", stdin=steps.encode())
    assert (piped.code, "line 1 of stdin" in piped.stderr) == (2, True)
    write("hw.lab", HEADER.replace("cluster", "# allowed: set\ncluster") + GOAL)
    assert grades(kvctl, "sets")[0]["passed"]


def test_a_puzzle_file_has_its_own_progress(kvctl: Command) -> None:
    def is_solved(name: str) -> bool:
        return kvctl("lab", "puzzles", name, "-o", "json").document["solved"]

    for name in ("old-value", "old-value.lab"):
        write(name, HEADER + GOAL)
    assert kvctl("lab", "puzzles", "old-value.lab", stdin=STEPS.encode()).code == 0
    assert is_solved("old-value.lab") and is_solved("./old-value")
    assert not is_solved("old-value")
    write("old-value.lab", f"{HEADER}expect lost(cart)\n")
    assert not is_solved("old-value.lab")


def test_hints_and_solutions_are_optional(kvctl: Command) -> None:
    assert kvctl("lab", "puzzles", "hw.lab", "--hint").text == "this puzzle has no hints\n"
    missing = kvctl("lab", "puzzles", "hw.lab", "--solution")
    assert (missing.code, "does not include a solution" in missing.stderr) == (2, True)
    full = HEADER.replace("cluster", "# Hint: Use two nodes.\ncluster") + STEPS + GOAL
    write("full.lab", full.replace("\n", "\r\n").encode("utf-16"))
    assert kvctl("lab", "puzzles", "full.lab", "--hint").text == "hint 1 of 1: Use two nodes.\n"
    assert "> get cart --via n2" in kvctl("lab", "puzzles", "full.lab", "--solution").text


@pytest.mark.ci
def test_check_needs_a_passing_reference_and_a_failing_empty_solution(kvctl: Command) -> None:
    assert kvctl("lab", "check", "hw.lab", "good.lab").code == 0
    assert kvctl("lab", "check", "hw.lab").code == 7
    assert kvctl("lab", "check", "hw.lab", write("wrong", "put cart a\n")).code == 1
    full = kvctl("lab", "check", write("full.lab", HEADER + STEPS + GOAL))
    assert (full.code, "contains its solution" in full.stderr) == (0, True)
    banned = kvctl("lab", "check", write("banned.lab", f"{HEADER}crash n3\n{STEPS}{GOAL}"))
    assert (banned.code, "line 5 of banned.lab: crash is not" in banned.text) == (1, True)
    write("free.lab", f"{HEADER}expect old(cart) = 0\n")
    free = kvctl("lab", "check", "free.lab", "good.lab", "-o", "json")
    jsonschema.validate(free.document, kvctl("schema", "lab-check").document)
    assert (free.code, free.document["ok"], free.document["empty"]["passed"]) == (1, False, True)
    assert kvctl("lab", "grade", "free.lab", "good.lab").code == 2


@pytest.mark.long
def test_builtin_puzzles_pass_the_check(kvctl: Command) -> None:
    assert [
        puzzle.name for puzzle in all_puzzles() if kvctl("lab", "check", puzzle.name).code
    ] == []


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("", 1, "no `cluster` line"),
        (f"cluster\n{GOAL}", 1, "missing title"),
        (f"# hint: x\ncluster\n{GOAL}", 1, "missing title"),
        (f"# T\nA task.\ncluster\n{GOAL}", 2, "expected the `cluster` line"),
        (f"# T\n{GOAL}", 2, "expected the `cluster` line"),
        (f"# T\ncluster r=9\n{GOAL}", 2, ""),
        (f"# T\n# not alowed: wipe\ncluster\n{GOAL}", 2, "unknown label"),
        (f"# T\n# banned: wipe\ncluster\n{GOAL}", 2, "unknown label"),
        (f"# T\n# not allowed: wpie\ncluster\n{GOAL}", 2, "unknown step or option 'wpie'"),
        (f"# T\n# allowed: put\ncluster\n{GOAL}", 2, "accepts only"),
        (f"# T\n# allowed: -r\n# not allowed: -r\ncluster\n{GOAL}", 3, "both"),
        (f"# T\n# hint:\ncluster\n{GOAL}", 2, "no value"),
        (f"# T\ncluster\n# not allowed: wipe\n{GOAL}", 3, "outside the header"),
        (f"# T\ncluster\n# not allowed wipe\n{GOAL}", 3, "outside the header"),
        (f"# not allowed wipe\ncluster\n{GOAL}", 1, "expected a colon"),
        (f"# T\ncluster\n\nfly\n{GOAL}", 4, "unknown step"),
        ("# T\ncluster\n", 2, "does not end with a goal"),
        ("# T\ncluster\nput cart a\n", 3, "does not end with a goal"),
        (f"# T\ncluster\n{GOAL}{GOAL}", 4, "only one goal"),
        ("# T\ncluster\nexpect stale(cart)\n", 3, "unknown measure"),
        ("# T\ncluster\nexpect down(n9)\n", 3, "n9"),
    ],
)
def test_a_malformed_puzzle_is_reported_with_its_line(
    kvctl: Command, text: str, line: int, message: str
) -> None:
    outcome = kvctl("lab", "puzzles", write("bad.lab", text), "-o", "json")
    assert outcome.code == 2
    assert outcome.error["message"].startswith(f"line {line} of bad.lab: ")
    assert message in outcome.error["message"]
    assert outcome.error["hint"]
