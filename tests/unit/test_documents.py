"""Tests that readers of external documents reject any malformed input with a clear error."""

import json
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.dashboard.feeds.replay import read_recording
from kvctl.demos.scenario import Scenario, ScenarioError, load_scenario, parse_scenario
from kvctl.engine.event_parsing import read_event
from kvctl.paths.lock import read_holder
from kvctl.transfer.formats.jsonl import parse_record
from kvctl_node.causality.context_token import decode_token, encode_token
from kvctl_node.causality.dvvset import EMPTY_CONTEXT, decode_context, decode_object
from kvctl_node.causality.dvvset import encode_context as encode_causal_context
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.loader import load_config
from kvctl_node.config.node_layout import EXIT_FILE, read_exit_record
from kvctl_node.config.parsing import (
    DECODE_ERRORS,
    describe_decode_error,
    has_lone_surrogate,
    normalize_text,
)
from kvctl_node.config.suggestions import simplify_reason, unknown_field_hint
from kvctl_node.errors import StoreError
from kvctl_node.protocol.event_clock import decode_event_clock
from kvctl_node.protocol.link_fault import decode_faults
from kvctl_node.runtime.curve_keys import load_public_key

DEEP = b"[" * 1_000_000 + b"]" * 1_000_000
HEAD = b'{"format":"kvctl-recording","version":1,"cluster":"demo","began_ms":1}\n'
HOSTILE = {
    "deep": DEEP,
    "deep in a field": b'{"unknown":' + DEEP + b"}",
    "deep toml": b"unknown = " + DEEP,
    "UTF-16": '{"key":"k"}'.encode("utf-16"),
    "UTF-16 without a mark": '{"key":"k"}'.encode("utf-16-be"),
    "UTF-32": '{"key":"k"}'.encode("utf-32"),
    "gzip": b"\x1f\x8b\x08\0\0\0",
    "a lone surrogate": rb'{"unknown":"\ud83d"}',
    "not UTF-8": b'{"unknown":"\xff"}',
    "zeros": bytes(16),
    "cut off": b'{"unknown":"',
    "a number without end": b'{"unknown":' + b"9" * 5000 + b"}",
}


Reader = Callable[[Path, bytes], object]


def file_reader(name: str, read: Callable[[Path], object], before: bytes = b"") -> Reader:
    """Return a reader that writes its input to a file called `name` and calls `read` on it."""

    def read_bytes(directory: Path, content: bytes) -> object:
        path = directory / name
        path.write_bytes(before + content)
        return read(path)

    return read_bytes


def read_exit_file(directory: Path, content: bytes) -> object:
    (directory / EXIT_FILE).write_bytes(content)
    return read_exit_record(directory)


READERS: dict[str, Reader] = {
    "TOML configuration": file_reader("c.toml", load_config),
    "JSON configuration": file_reader("c.json", load_config),
    "scenario": file_reader("s.toml", load_scenario),
    "recording": file_reader("r", read_recording),
    "line of a recording": file_reader("r", read_recording, HEAD + b"{}\n"),
    "key file": file_reader("n1.key", load_public_key),
    "faults": lambda _, content: decode_faults(content),
    "record": lambda _, content: parse_record(content),
    "causal context": lambda _, content: decode_context(content),
    "stored object": lambda _, content: decode_object(content),
    "memory of requests": lambda _, content: decode_idempotency_log(content),
    "trace clock": lambda _, content: decode_event_clock(content),
}


LENIENT_READERS: dict[str, Reader] = {
    "lock": file_reader("lock", read_holder),
    "exit record": read_exit_file,
    "event log line": lambda _, content: read_event(content),
}
"""Readers of advisory files, which treat malformed content as absent."""


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize("content", HOSTILE.values(), ids=HOSTILE)
@pytest.mark.parametrize("reader", READERS.values(), ids=READERS)
def test_malformed_input_is_rejected_with_a_store_error(
    reader: Reader, content: bytes, tmp_path: Path
) -> None:
    with pytest.raises(StoreError) as rejected:
        reader(tmp_path, content)
    assert 0 < len(rejected.value.message) < 1000


@pytest.mark.parametrize("content", HOSTILE.values(), ids=HOSTILE)
@pytest.mark.parametrize("reader", LENIENT_READERS.values(), ids=LENIENT_READERS)
def test_a_malformed_advisory_file_is_ignored(
    reader: Reader, content: bytes, tmp_path: Path
) -> None:
    assert reader(tmp_path, content) is None


def with_deep_nesting(array: bytes) -> bytes:
    """Append an element that is nested too deeply to skip to a MessagePack array."""
    return bytes([array[0] + 1]) + array[1:] + b"\x91" * 1_000_000 + b"\x90"


def test_deeply_nested_context_token_is_rejected() -> None:
    context = with_deep_nesting(encode_causal_context(EMPTY_CONTEXT))
    token = encode_token(context, cluster_id="c", key=b"k")
    with pytest.raises(StoreError, match="causal context is corrupt"):
        decode_token(token, cluster_id="c", key=b"k")
    for decode in (decode_context, decode_object, decode_idempotency_log):
        with pytest.raises(StoreError):
            decode(context)


@pytest.mark.parametrize("text", ["", "{}", "a = 1", "größe", "[[nodes]]", "\n\n", "0", "BZh = 1"])
def test_utf8_text_is_unchanged_except_for_a_byte_order_mark(text: str) -> None:
    assert normalize_text(text.encode()) == text.encode()
    assert normalize_text(text.encode("utf-8-sig")) == text.encode()


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
@pytest.mark.parametrize("mark", ["", "\ufeff"], ids=["bare", "marked"])
@pytest.mark.parametrize("text", ['{"key":1}', "partitions = 8", "[[nodes]]"])
def test_utf16_and_utf32_text_is_converted(text: str, mark: str, encoding: str) -> None:
    data = (mark + text).encode(encoding)
    assert normalize_text(data) == text.encode()


@pytest.mark.parametrize(
    "written",
    [
        '{"nodes": [{"name": "n1"}], "quorum": {"n": 1, "r": 1, "w": 1}}',
        '{"nodes": [{"name": "n1"}\r\n], "quorum": {"n": 1.0, "r": 1.0, "w": 1.0}\r\n}',
        '{"nodes": [{"name": "n1"}], "quorum": {"n": "1", "r": "1", "w": "1"}}',
        'quorum = {n = 1, r = 1, w = 1}\n[[nodes]]\nname = "n1"\n',
        'quorum = {n = "1", r = "1", w = "1"}\r[[nodes]]\rname = "n1"\r',
        'quorum = {n = 1.0, r = 1.0, w = 1.0}\r\n[[nodes]]\r\nname = "n1"',
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_configuration_tolerates_encoding_and_syntax_variations(
    written: str, encoding: str, tmp_path: Path
) -> None:
    path = tmp_path / ("c.JSON" if written.startswith("{") else "c.toml")
    path.write_bytes(written.encode(encoding))
    config = load_config(path)
    assert (config.nodes, config.quorum) == ((NodeSpec("n1"),), QuorumConfig(1, 1, 1))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("member", ['"name": "n1",', '"name": x1'])
def test_a_syntax_error_in_a_json_configuration_names_its_line(
    member: str, encoding: str, tmp_path: Path
) -> None:
    path = tmp_path / "c.json"
    path.write_bytes(f'{{\n"nodes": [{{\n{member}\n}}]\n}}'.encode(encoding))
    with pytest.raises(StoreError, match="line 3: JSON is malformed"):
        load_config(path)


@given(st.text(st.characters(exclude_categories=[])))
@example("a\ud83d")
@example("\udc00\ud83d")
def test_lone_surrogates_are_detected(text: str) -> None:
    document = json.dumps({"key": text, "\\": "\\ud800"}).encode()
    try:
        json.loads(document)["key"].encode()
    except UnicodeEncodeError:
        assert has_lone_surrogate(document)
    else:
        assert not has_lone_surrogate(document)


@pytest.mark.parametrize(
    ("line", "why"),
    [
        (b'{"z":' + DEEP + b',"key":"k"}', "the input is nested too deeply"),
        (rb'{"key":"\ud800"}', "unpaired Unicode surrogate"),
        (rb'{"key":"\ud800 and more"}', "unpaired Unicode surrogate"),
        (rb'{"key":"\udc00"}', "unpaired Unicode surrogate"),
        (b'{"key":"\xff"}', "invalid UTF-8 (byte 0xff)"),
        (b'{"key":"', "truncated"),
        (b'{"key":NaN}', "invalid character (byte 7): 'NaN}'"),
        (b" \n", "the input is empty"),
    ],
)
def test_each_decode_error_has_a_specific_message(line: bytes, why: str) -> None:
    with pytest.raises(DECODE_ERRORS) as raised:
        msgspec.json.decode(line, type=_WithKey)
    assert why in describe_decode_error(raised.value, line)


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("n =\u00a03", r": '\xa0' is a non-breaking space, probably pasted from a web page"),
        ("n = “n1”", ": '“' is a typographic quote, probably pasted from a web page"),
        ("n = %1", "(at line 2, column 5)"),
    ],
)
def test_lookalike_characters_in_toml_are_identified(line: str, why: str) -> None:
    text = f'a = "“"\n{line}\n'.encode()
    with pytest.raises(DECODE_ERRORS) as raised:
        msgspec.toml.decode(text)
    assert describe_decode_error(raised.value, text).endswith(why)


@pytest.mark.parametrize(
    ("kind", "text", "reason", "hint"),
    [
        (ClusterConfig, "[qourum]", "unknown field `qourum`", "did you mean `quorum`?"),
        (
            ClusterConfig,
            "[quorum]\nquux = 2",
            "unknown field `quux` in `quorum`",
            "use one of these fields: n, r, w, mode",
        ),
        (ClusterConfig, "w = 2", "unknown field `w`", "move `w` to the [quorum] section"),
        (
            ClusterConfig,
            '[[nodes]]\nname = "n1"\nzoen = "a"',
            "unknown field `zoen` in `nodes[0]`",
            "did you mean `zone`?",
        ),
        (ClusterConfig, "[[nodes]]", "missing required field `name` in `nodes[0]`", ""),
        (
            Scenario,
            "[[step]]\ncheck = [{ clam = 'x' }]",
            "unknown field `clam` in `step[0].check[0]`",
            "did you mean `claim`?",
        ),
    ],
)
def test_misspelled_field_is_reported_with_a_suggestion(
    kind: type, text: str, reason: str, hint: str
) -> None:
    with pytest.raises(DECODE_ERRORS) as raised:
        msgspec.toml.decode(text, type=kind)
    assert simplify_reason(describe_decode_error(raised.value, text.encode())) == reason
    assert unknown_field_hint(raised.value, kind) == hint


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("name = 'x'", "did you mean `say`?"),
        ("title = 'x'", "did you mean `say`?"),
        ("check = [{ name = 'x' }]", "did you mean `claim`?"),
        ("directory = 'x'", "use one of these fields: say, run"),
        ("conclusion = 'x'", "move `conclusion` to the top level"),
    ],
)
def test_only_a_misplaced_field_of_a_step_is_sent_to_the_top_level(line: str, hint: str) -> None:
    with pytest.raises(ScenarioError) as raised:
        parse_scenario(f"title = 't'\n[[step]]\nrun = 'kvctl status'\n{line}", source="s.toml")
    assert raised.value.hint.startswith(hint)


@pytest.mark.parametrize(
    ("word", "written"),
    [("yes", "true"), ("On", "true"), ("no", "false"), ("off", "false"), ("strict", '"strict"')],
)
def test_a_bare_word_in_toml_is_corrected_to_its_likely_type(word: str, written: str) -> None:
    text = f"a = {word}\n".encode()
    with pytest.raises(DECODE_ERRORS) as raised:
        msgspec.toml.decode(text)
    assert f"write `{written}` instead of `{word}`" in describe_decode_error(raised.value, text)


class _WithKey(msgspec.Struct):
    key: str
