"""Files that other programs wrote: loaded, or refused with the command that mends them."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from kvctl.output.text.escaping import quoted
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient


def test_one_record_that_cannot_be_read_is_one_refusal(kvctl: Command, store: FakeClient) -> None:
    deep = b"[" * 300_000 + b"]" * 300_000  # more levels than a stack of 8 MiB has room for
    lines = (
        b'{"key":"a","value":"1"}\n'
        b'{"key":"deep","value":"1","more":' + deep + b"}\n" + deep + b"\n"
        rb'{"key":"half","value":"\ud83d"}' + b"\n"
        b'{"key":"b","value":"\xff"}\n'
        rb'{"key":"pair","value":"\ud83d\ude00"}' + b"\n"
        b'{"key":"z","value":"1"}\n'
    )
    outcome = kvctl("load", stdin=lines)
    assert outcome.code == 1
    *refusals, hint, mend, summary = outcome.stderr.splitlines()
    assert hint == 'hint: write each record as {"key": "...", "value": "..."}'
    assert mend.startswith("hint: iconv -f WINDOWS-1252 -t UTF-8 FILE | kvctl load")
    assert refusals == [
        "line 2: invalid record: the input is nested too deeply",
        "line 3: invalid record: Expected `object`, got `array`",
        "line 4: invalid record: a string contains an unpaired Unicode surrogate",
        "line 5: invalid record: invalid UTF-8 (byte 0xff)",
    ]
    assert "4 rejected" in summary
    assert store.objects.keys() == {"a", "pair", "z"}


@pytest.mark.parametrize(
    ("content", "records"),
    [
        ('{"key":"a","value":5}', {"a": "5"}),
        ('[{"key":5,"value":"a"}]', {"5": "a"}),
        (
            '[{"id":1,"n":"al"},{"id":2,"n":"bo"}]',
            {"1": '{"id":1,"n":"al"}', "2": '{"id":2,"n":"bo"}'},
        ),
        ("key,value\na,x\nb,y", {"a": "x", "b": "y"}),
        ("\ufeffname;id\r\nZoë;1\r\n", {"Zoë": '{"name": "Zo\\u00eb", "id": "1"}'}),
        ("first name\tage\nal\t7", {"al": '{"first name": "al", "age": "7"}'}),
    ],
)
def test_a_file_of_records_in_another_form_is_refused_with_the_command_that_mends_it(
    content: str, records: dict[str, str], kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    file = tmp_path / "people"
    file.write_text(content, encoding="utf-8", newline="")
    refused = kvctl("load", str(file))
    assert refused.code in (1, 2)
    hint = next(line for line in refused.stderr.splitlines() if line.startswith("hint: "))
    way = hint.removeprefix("hint: ").partition(" | kvctl load ")[0]
    if way.startswith("jq ") and shutil.which("jq") is None:
        pytest.skip("jq is not installed")
    mended = subprocess.run(
        way.replace(" FILE", f" {file}"), shell=True, capture_output=True, check=True
    )
    assert kvctl("load", stdin=mended.stdout).code == 0
    assert {key: store.get(key).value for key in store.objects} == {
        key: value.encode() for key, value in records.items()
    }


@pytest.mark.parametrize(
    ("content", "what", "way"),
    [
        (b"\x1f\x8b\x08\0\n", "is compressed with gzip, not UTF-8 text", "gzip -dc "),
        (b"PK\x03\x04\n", "is a zip archive, not UTF-8 text", "unzip -p "),
        (b"key,value\r\n", "looks like CSV or TSV, not JSON", "python3 -c "),
    ],
)
def test_a_file_that_is_no_json_at_all_is_one_sentence_and_the_way_to_load_it(
    content: bytes, what: str, way: str, kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    file = tmp_path / "it's.jsonl"
    file.write_bytes(content * 100)
    for outcome, named in (
        (kvctl("load", str(file)), quoted(str(file))),
        (kvctl("load", stdin=content * 100), ""),
    ):
        told, hint = outcome.stderr.splitlines()
        assert (outcome.code, told) == (2, f"error: the input {what}")
        assert hint.startswith(f"hint: {way}") and f"{named} | kvctl load" in hint
    assert store.objects == {}


@pytest.mark.parametrize("first", [b'ey":"a","value":"1"}\n', b"10:15:02, started\n"])
def test_a_first_line_that_is_no_record_is_refused_alone(
    first: bytes, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", stdin=first + b'{"key":"b","value":"2"}\n')
    assert outcome.code == 1
    assert store.objects.keys() == {"b"}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("layout", [{}, {"indent": 2}], ids=["in a line", "over several lines"])
@pytest.mark.parametrize("array", [False, True], ids=["one by one", "array"])
def test_what_was_dumped_can_be_loaded_after_other_tools_had_it(
    encoding: str, layout: dict[str, int], array: bool, kvctl: Command, store: FakeClient
) -> None:
    for key in ("a", "größe", "[{"):
        store.put(key, f"{key},]")
    records = kvctl("dump").lines
    expected = dict(store.objects)
    store.objects.clear()
    texts = [json.dumps(records, **layout)] if array else [json.dumps(r, **layout) for r in records]
    outcome = kvctl("load", stdin="\r\n".join(texts).encode(encoding))
    assert outcome.code == 0, outcome.stderr
    assert {key: one.siblings for key, one in store.objects.items()} == {
        key: one.siblings for key, one in expected.items()
    }
