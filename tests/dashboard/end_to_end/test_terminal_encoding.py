"""Tests for terminals that do not send or show UTF-8. The lab shares the dashboard's code."""

import re
import shutil
import subprocess
import sys

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from textual._xterm_parser import XTermParser

from kvctl.dashboard.input_parser import InputParser
from kvctl.dashboard.pasting import PASTE_END, PASTE_START, pasted_text
from kvctl.dashboard.terminal_encoding import InputDecoder
from tests.dashboard.end_to_end.terminal import Terminal

CRASHING_INPUT_THREAD = """
from textual.drivers.linux_driver import LinuxDriver
from kvctl.__main__ import main
LinuxDriver.run_input_thread = lambda self: 1 / 0
main()
"""


@pytest.mark.parametrize(
    ("encoding", "chunks", "text"),
    [
        ("utf-8", [b"\x1b[MC\xc3\xa9q"], "q"),
        ("utf-8", [b"a\x1b[MC", b"\x8e*q"], "aq"),
        ("utf-8", [b"\xc3", b"\xa9\xe9q\x1b"], "é\ufffdq\x1b"),
        ("latin-1", [b"\xe9"], "é"),
    ],
)
def test_no_key_is_lost_next_to_raw_bytes(encoding, chunks, text):
    assert "".join(map(InputDecoder(encoding).decode, chunks)) == text


UNREADABLE_KEYS = ("\x1b[1099::115;5u", "\x1b[97;1:3u", "\x1b[9999999u", "\x1b[55296u")
NUMBERS = st.sampled_from(["", "0", "1", "48", "1099", "55296", "1114112", "9" * 12, "1:2", "::"])
SEQUENCES = st.builds(
    "\x1b[{}{}{}".format,
    st.sampled_from(["", "<", "?"]),
    st.lists(NUMBERS, max_size=5).map(";".join),
    st.sampled_from([*"u~ARMmt", "$y"]),
)


@given(st.lists(SEQUENCES, min_size=1).map("".join))
@example("\x1b[48;24;80;0;0t\x1b[<0;1;1M")
@example("\x1b[55296u")
def test_the_key_after_any_escape_sequence_arrives(sequences):
    events = list(InputParser().feed(f"{sequences}\x1b[A"))
    assert events[-1].key == "up"
    assert not any("\ud800" in (getattr(event, "character", None) or "") for event in events)


@pytest.mark.parametrize("sequence", UNREADABLE_KEYS)
def test_an_unreadable_key_triggers_no_binding(sequence):
    assert [event.key for event in InputParser().feed(f"{sequence}a")] == ["a"]


@pytest.mark.ci
def test_the_kitty_protocol_stays_off_and_its_keys_are_harmless(tmp_path):
    with Terminal(["lab"], environment={"KVCTL_HOME": str(tmp_path)}) as terminal:
        terminal.until(lambda text: "n3" in text)
        terminal.press(f":put {''.join(UNREADABLE_KEYS)}чай tea\r")
        terminal.until(lambda text: text.count("чай") > 1)
        terminal.press("q")
        assert terminal.wait_for_exit() == 0
        assert re.findall(rb"\x1b\[>(\d+)u", terminal.output) == [b"0"]


PASTED = ("a", "é", "\n", "\0", "\x1b", "\x1b[31m", "\x1b[M", "\x1b[201", PASTE_START)


@given(st.lists(st.sampled_from(PASTED), min_size=1).map("".join), st.integers(1, 20))
def test_a_paste_arrives_whole_however_it_is_split(text, size):
    data = f"x{PASTE_START}{text}{PASTE_END}y".encode() * 2
    chunks = (data[start : start + size] for start in range(0, len(data), size))
    events = XTermParser().feed("".join(map(InputDecoder("utf-8").decode, chunks)))
    received = [getattr(event, "key", None) or pasted_text(event) for event in events]
    assert received == ["x", text, "y"] * 2


@pytest.mark.ci
def test_an_ascii_terminal_is_readable_and_can_send_any_byte(tmp_path):
    script = tmp_path / "run.lab"
    script.write_text("put cart日 apples\n", encoding="utf-8")
    environment = {"LC_ALL": "C", "PYTHONUTF8": "0", "KVCTL_HOME": str(tmp_path)}
    with Terminal(["lab", str(script)], environment=environment) as terminal:
        terminal.until(lambda text: "cart??" in text)
        terminal.press("\x1b[MC\udc8e*\udcff:put bag pears\r")
        terminal.until(lambda text: text.count("bag") > 1)
        terminal.press("q")
        assert terminal.wait_for_exit() == 0
        assert terminal.output.isascii()
        assert b"\\u" not in terminal.output


@pytest.mark.ci
@pytest.mark.skipif(not shutil.which("localedef"), reason="needs localedef")
def test_a_latin_1_terminal_keeps_its_encoding_in_utf_8_mode(tmp_path):
    name = "en_US.ISO-8859-1"
    define = ["localedef", "-i", "en_US", "-f", "ISO-8859-1", tmp_path / name]
    if subprocess.run(define, check=False).returncode:
        pytest.skip("needs the sources of the locales")
    environment = {"LOCPATH": str(tmp_path), "LC_ALL": name, "PYTHONUTF8": "1"}
    with Terminal(["lab"], environment={**environment, "KVCTL_HOME": str(tmp_path)}) as terminal:
        terminal.until(lambda text: "n3" in text)
        terminal.press(":put tea th\udce9\r")
        terminal.until(lambda text: text.count("tea") > 1)
        terminal.press("q")
        assert terminal.wait_for_exit() == 0
        assert b"th\xe9" in terminal.output
        assert "\N{REPLACEMENT CHARACTER}".encode() not in terminal.output


@pytest.mark.long
def test_a_crash_of_the_input_thread_is_a_failure(tmp_path):
    program = (sys.executable, "-c", CRASHING_INPUT_THREAD)
    environment = {"KVCTL_HOME": str(tmp_path), "TMPDIR": str(tmp_path)}
    with Terminal(["lab"], program=program, environment=environment) as terminal:
        assert terminal.wait_for_exit() == 74
        assert b"ZeroDivisionError" in terminal.output
