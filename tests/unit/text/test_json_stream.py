"""Tests for splitting a JSON stream into objects, and for recovering from malformed ones."""

import io
import json
import tracemalloc
from itertools import islice
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.text import json_stream
from kvctl.text.json_stream import split_json_stream

MAX = 1000


def parse_stream(text: str | bytes, bytes_max: int = MAX) -> list[tuple[int, object]]:
    """Return (starting line, object) pairs. Malformed objects are returned as raw text."""
    data = text.encode() if isinstance(text, str) else text
    objects: list[tuple[int, object]] = []
    for line, raw in split_json_stream(io.BytesIO(data), bytes_max=bytes_max):
        try:
            objects.append((line, None if raw is None else json.loads(raw)))
        except ValueError:
            objects.append((line, (raw or b"").decode(errors="replace").strip()))
    return objects


A, B, C = {"k": "a"}, {"k": "b", "more": [{"k": 1}]}, {"k": "c"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", []),
        ("[]", []),
        ('{"k":"a"}\n\n{"k":"c"}', [(1, A), (3, C)]),
        ('{"k":"a"}{"k":"c"}\r\n', [(1, A), (1, C)]),
        ('[{"k":"a"},\r\n{"k":"c"},]\r\n', [(1, A), (2, C)]),
        ('[\n  {"k":"a"},\n  {"k":"c"}\n]\n', [(2, A), (3, C)]),
        ('{\n "k": "a"\n}\n{\n "k": "c"\n}\n', [(1, A), (4, C)]),
        ('\x1e{"k":"a"}\n\x1e{"k":"c"}\n', [(1, A), (2, C)]),
        ('\ufeff{"k":"a"}\n\ufeff[{"k":"c"}]\n', [(1, A), (2, C)]),
        ('\ufeff{"k":"a"}\n\ufeff{"k":"c"}\n\ufeff\n', [(1, A), (2, C)]),
        ('{"k":"a"}\r{"k":"c"}\r', [(1, A), (1, C)]),
        (json.dumps([B, C], indent=0), [(2, B), (10, C)]),
        ('{"k":[\n{"k":"a"},\n{"k":"c"}\n,{"k":"a"}]}', [(1, {"k": [A, C, A]})]),
    ],
)
def test_each_layout_gives_the_same_objects(text: str, expected: list[object]) -> None:
    assert parse_stream(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"k":"a"\n{"k":"c"}\n', [(1, '{"k":"a"'), (2, C)]),
        ('{"k":"a\n{"k":"c"}\n', [(1, '{"k":"a'), (2, C)]),
        ('{"k":"a","more":[\n{"k":"c"}\n{"k":"a"}\n', [(1, '{"k":"a","more":['), (2, C), (3, A)]),
        ('{"k":"a","more":[{"k":1},\n{"k":"c"}\n', [(1, '{"k":"a","more":[{"k":1},'), (2, C)]),
        ('{\n  "k": "a\n}\n{\n  "k": "c"\n}\n', [(1, '{\n  "k": "a\n}'), (4, C)]),
        ('{\n  "k": {\n    "k": 1\n{\n  "k": "c"\n}\n', [(1, '{\n  "k": {\n    "k": 1'), (4, C)]),
        ('{"k":"a",\n,{"k":"c"}\n,{"k":"a"}\n', [(1, '{"k":"a",'), (2, C), (3, A)]),
        ('[{"k":"a",{"k":"a"},\n{"k":"c"}]', [(1, '{"k":"a",{"k":"a"},'), (2, C)]),
        ('[{"k":[\n{"k":"c"},\n{"k":"a"}]', [(1, '{"k":['), (2, C), (3, A)]),
        ('{"k":[1}\n{"k":"c"}\n', [(1, '{"k":[1}'), (2, C)]),
        ('{"k":"a"}\n# more\n{"k":"c"}\n', [(1, A), (2, "# more"), (3, C)]),
        ('[[1, 2],\n[3]]\n{"k":"c"}', [(1, "[[1, 2],"), (2, "[3]]"), (3, C)]),
        ('{"k":"c"}\n{"k":"a', [(1, C), (2, '{"k":"a')]),
    ],
)
def test_malformed_object_does_not_affect_its_neighbors(text: str, expected: list[object]) -> None:
    assert parse_stream(text) == expected


def test_nan_becomes_null_except_in_strings() -> None:
    text = r'{"NaN": NaN, "a\\": ["\" NaN", NaN]}'
    assert parse_stream(text) == [(1, {"NaN": None, "a\\": ['" NaN', None]})]


VALUES = st.recursive(
    st.none() | st.integers() | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=6,
)
OBJECTS = st.dictionaries(st.text(), VALUES, max_size=2)


@pytest.mark.slow
@given(
    st.lists(OBJECTS, max_size=5),
    st.sampled_from([None, 0, 1, 2]),
    st.booleans(),
    st.sampled_from(["utf-8", "utf-8-sig"]),
)
def test_json_dumps_output_round_trips(
    objects: list[dict[str, object]], indent: int | None, is_array: bool, encoding: str
) -> None:
    texts = [objects] if is_array else objects
    written = "\n".join(json.dumps(item, indent=indent) for item in texts)
    assert [item for _, item in parse_stream(written.encode(encoding), 1 << 20)] == objects


@pytest.mark.ci
@pytest.mark.slow
@given(st.lists(OBJECTS, min_size=2, max_size=4), st.data())
def test_truncated_line_does_not_affect_other_lines(
    objects: list[dict[str, object]], data: st.DataObject
) -> None:
    lines = [json.dumps(item) for item in objects]
    torn = data.draw(st.integers(0, len(lines) - 1))
    lines[torn] = lines[torn][: data.draw(st.integers(1, len(lines[torn]) - 1))]
    read = parse_stream("\n".join(lines), 1 << 20)
    assert [item for line, item in read if line != torn + 1] == objects[:torn] + objects[torn + 1 :]


class EndlessArray(io.RawIOBase):
    """A stream with a single, infinite line."""

    def readline(self, size: int | None = -1, /) -> bytes:
        assert size is not None
        assert 0 < size <= MAX + 1
        return b'{"k":"a"},'


def test_array_is_streamed_in_bounded_memory() -> None:
    texts = split_json_stream(EndlessArray(), bytes_max=MAX)  # type: ignore[arg-type]
    assert list(islice(texts, 5)) == [(1, b'{"k":"a"}')] * 5


def test_oversized_object_is_reported_and_skipped() -> None:
    long = json.dumps({"k": "x" * 5 * MAX})
    assert parse_stream(f'{long}\n{{"k":"c"}}\n[{long}\n,{{"k":"a"}}]') == [
        (1, None),
        (2, C),
        (3, None),
        (4, A),
    ]


OVERSIZED = {
    "map": {f"k{number}": {"k": "a"} for number in range(100)},
    "string": {"k": 'x"\\{' * 100, "more": [{"k": "a"}]},
    "numbers": {"k": list(range(200))},
}


@pytest.mark.parametrize("name", OVERSIZED)
@pytest.mark.parametrize(("indent", "is_array"), [(2, False), (2, True), (None, True)])
def test_oversized_object_is_skipped_up_to_its_end(
    name: str, indent: int | None, is_array: bool
) -> None:
    objects = [OVERSIZED[name], C]
    texts = [json.dumps(item, indent=indent) for item in ([objects] if is_array else objects)]
    written = "\n".join(texts)
    first, last = (line for line, _ in parse_stream(written, len(written)))
    for bytes_max in range(60, 68):  # A chunk can end anywhere in an escape.
        assert parse_stream(written, bytes_max) == [(first, None), (last, C)]


def test_oversized_object_without_an_end_does_not_hide_the_next_one() -> None:
    unclosed = json.dumps(OVERSIZED["map"], indent=2).removesuffix("}")
    expected = [(1, None), (unclosed.count("\n") + 1, C)]
    assert parse_stream(unclosed + json.dumps(C), 100) == expected


@pytest.mark.parametrize(
    ("written", "scanned_share_max"),
    [
        (json.dumps({"k": "x" * 8 * MAX}), 0.2),
        (json.dumps({"k": "x" * 8 * MAX}, indent=1), 0.2),
        (json.dumps(OVERSIZED["map"]), 0.2),
        (json.dumps({"k": list(range(100))}, indent=1), 2),
    ],
    ids=["string", "indented string", "map", "numbers"],
)
def test_a_large_object_is_not_scanned_repeatedly(
    written: str, scanned_share_max: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    pattern, scanned = json_stream._TOKEN, []

    def finditer(text: bytearray, start: int) -> object:
        scanned.append(len(text) - start)
        return pattern.finditer(text, start)

    monkeypatch.setattr(json_stream, "_TOKEN", SimpleNamespace(finditer=finditer))
    monkeypatch.setattr(json_stream, "CHUNK_BYTES_MAX", MAX // 8)
    assert len(parse_stream(written + "\n")) == 1
    assert sum(scanned) <= scanned_share_max * len(written)


@pytest.mark.parametrize(
    ("template", "filler"), [("{}%s{}", " "), ("{}%s{}", "[]"), ('{"k":"%s","n":NaN}{}', "\\n")]
)
def test_memory_is_a_small_multiple_of_the_longest_line(template: str, filler: str) -> None:
    text = template % (filler * 100_000)
    tracemalloc.start()
    try:
        objects = parse_stream(text, bytes_max=len(text))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert [type(found) for _, found in objects] == [dict, dict]
    assert peak_bytes < 15 * len(text)
