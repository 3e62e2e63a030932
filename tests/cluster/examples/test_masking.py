"""Tests that an example may differ from a real run only in the values that vary between runs."""

import pytest

from tests.cluster.examples.masking import output_matches

UP = "cluster 'default' is up: 5 nodes ready in 1.28s (N=3 R=2 W=2, sloppy quorum)"
PUT = "stored user:1 on n1, n2 (coordinator n1, clock n1:1)"
PUT_JSON = '{"context":"AQ-_","version":[["n1",1]],"siblings":1,"coordinator":"n1","acked":["n1"]}'
EVENT = '09:07:19.917  n1  key_written  key=user:1 dot=["n1",1] siblings=1 acked=["n1","n3"]'
EVENT_JSON = '{"at":1798103239917,"node":"n2","generation":2,"seq":7,"clock":{"n2":7}}'
WHY = "n2 wrote n2:2 {n1:1, n2:2} over n1:1, acked by n2 and n3."
STATUS = """\
NODE  STATE    PID  ENDPOINT         SHARE  KEYS  HINTS
n1    up     12961  127.0.0.1:22453  33.3%     7      0
n2    dead       -  127.0.0.1:22456  66.7%     -      -"""
BACKUP = "BACKUP  KEYS  WITH SIBLINGS  BYTES\nmonday     2              0    143"
HINTS = "HOLDER  TARGET  HINTS  BYTES  OLDEST\nn1      n3          5     47   328ms"
COPIES = "NODE  CLOCK  VALUE  COMPARISON\nn1  {n1:1 n2:1}  bob  up to date"
CHECK = "GUARANTEE  CHECKED  VIOLATIONS\ndurability  48  0\nsiblings  442  0"


@pytest.mark.parametrize(
    ("shown", "old", "new"),
    [
        (UP, "1.28s", "521ms"),
        (UP, "1.28s", "1m3s"),
        (UP, " (N=3", "\n  (N=3"),
        (PUT, "on n1, n2", "on n3, n2,\n  n1"),
        (PUT, "n1, clock n1:1", "n3, clock n1:2 n3:1"),
        (PUT_JSON, "n1", "n3"),
        (PUT_JSON, "AQ-_", "ARkN"),
        (PUT_JSON, '[["n1",1]]', '[["n1",2],["n\n3",1]]'),
        (EVENT, "09:07:19.917", "23:59:01.002"),
        (EVENT, "n1", "n2"),
        (EVENT_JSON, "2", "3"),
        (EVENT_JSON, "7", "21"),
        (WHY, "n2 and n3", "n1, n2 and n3"),
        (STATUS, "12961", "  977"),
        (STATUS, "22453", "31437"),
        (BACKUP, "143", "1,149"),
        (HINTS, "n1", "n2"),
        (COPIES, "{n1:1 n2:1}", "{n3:2}"),
        (CHECK, "442", "280"),
        ("taken at 2026-12-27 01:05 UTC", "2026-12-27 01:05", "2027-01-02 14:30"),
        ("set workload, seed 3190269923", "3190269923", "5"),
        ("ops_per_s   12,288", "12,288", "977"),
        ("22758912 ns put", "22758912", "4470528"),
    ],
)
def test_a_value_that_varies_between_runs_may_differ(shown: str, old: str, new: str) -> None:
    assert old in shown
    assert output_matches(shown, shown.replace(old, new))


@pytest.mark.parametrize(
    ("shown", "old", "new"),
    [
        (UP, "N=3 R=2", "N=1 R=9"),
        (UP, "5 nodes", "3 nodes"),
        (UP, "sloppy", "strict"),
        (PUT, "user:1", "user:2"),
        (PUT_JSON, '"siblings":1', '"siblings":2'),
        (EVENT, "siblings=1", "siblings=2"),
        (WHY, "over n1:1", "over n1:2"),
        (STATUS, "33.3%", "25.0%"),
        (STATUS, "n2", "n3"),
        (STATUS, "12961", "-"),
        (STATUS, "7      0", "7      1"),
        (BACKUP, "2", "3"),
        (BACKUP + "\n\nn1  1  2  9", "9", "8"),
        (HINTS, "n3", "n2"),
        (HINTS, "5", "6"),
        (COPIES, "bob", "alice"),
        (COPIES, "{n1:1 n2:1}", "-"),
        (CHECK, "442  0", "442  1"),
        ("killed n1", "n1", "n2"),
        ("restarted n1, n2, n3", ", n3", ""),
        ("error: key 'k' not found\n1", "1", "6"),
        ("key is too long: 1025 bytes (the limit is 1024)", "1024", "2048"),
        ("kvctl 0.4.0, data format 6", "0.4.0", "0.3.0"),
        ("errors  0", "0", "12"),
        ("done.", "done.", "done. But not all."),
    ],
)
def test_any_other_value_must_match(shown: str, old: str, new: str) -> None:
    assert output_matches(shown, shown)
    assert not output_matches(shown, shown.replace(old, new))


@pytest.mark.parametrize("shown", [PUT, PUT_JSON])
def test_the_coordinator_must_match_if_the_command_chooses_it(shown: str) -> None:
    printed = shown.replace("n1", "n2")
    assert output_matches(shown, printed, "kvctl put user:1 alice")
    assert not output_matches(shown, printed, "kvctl put user:1 alice --via n1")


def test_an_ellipsis_matches_any_text() -> None:
    assert output_matches("one ... end", "one and\nmore end")
    assert output_matches("A sentence.\n...", "A sentence.\nand more")
    assert output_matches('{"context":"...","version":[...],"siblings":1,...}', PUT_JSON)
    assert not output_matches('{...,"siblings":2,...}', PUT_JSON)
    assert output_matches("GUARANTEE  CHECKED  VIOLATIONS\n...\nsiblings  7  0", CHECK)
