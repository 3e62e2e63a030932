"""Finding an application's statements among the frames of a CQL connection."""

import struct

import pytest

from kvctl.extensions.cassandra.local.cql_frames import CqlFraming, decompress_lz4

STARTUP, READY, OPTIONS, QUERY, PREPARE, EXECUTE = 1, 2, 5, 7, 9, 10


def message(version, stream, opcode, text=b""):
    body = len(text).to_bytes(4) + text
    return struct.pack(">BBhBI", version, 0, stream, opcode, len(body)) + body


def segments(content, size=100):
    parts = [content[start : start + size] for start in range(0, len(content), size)]
    flag = (len(parts) == 1) << 17
    return b"".join((len(part) | flag).to_bytes(6, "little") + part + bytes(4) for part in parts)


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("chunk", [1, 7, 10_000])
def test_only_statements_count_however_the_stream_is_split(version, chunk):
    framing = CqlFraming()
    framing.split(message(version, 0, STARTUP), is_reply=False)
    framing.split(message(version | 0x80, 0, READY), is_reply=True)
    requests = [
        (OPTIONS, b""),
        (QUERY, b'USE "shop"'),
        (QUERY, b"SELECT * FROM system.local WHERE key='local'"),
        (PREPARE, b"SELECT * FROM t"),
        (QUERY, b"SELECT * FROM t WHERE k = ' FROM system.local'"),
        (EXECUTE, bytes(500)),
        (QUERY, b"SELECT * FROM systems.t"),
    ]
    sent = [message(version, stream, *request) for stream, request in enumerate(requests)]
    sent = list(map(segments, sent)) if version == 5 else sent
    data = b"".join(sent)
    frames = [
        frame
        for start in range(0, len(data), chunk)
        for frame in framing.split(data[start : start + chunk], is_reply=False)
    ]
    assert frames == sent
    assert [stream for frame in frames for stream in framing.statements(frame)] == [4, 5, 6]


def test_tls_passes_through_at_once():
    framing = CqlFraming()
    assert framing.split(b"\x16\x03", is_reply=False) == [b"\x16\x03"]
    assert not framing.is_countable


def test_lz4_expands_an_overlapping_match_up_to_the_limit():
    block = b"\x2fab\x02\x00\x01\x10c"
    assert decompress_lz4(block, 100) == b"ab" * 11 + b"c"
    assert decompress_lz4(block, 3) == b"aba"
