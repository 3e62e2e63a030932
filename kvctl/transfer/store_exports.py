"""Reads the base64-encoded JSON exports of etcd and Consul.

    {"header":{...},"kvs":[{"key":"YQ==","value":"MQ==",...}]}    etcdctl get -w json
    [{"key":"a","flags":0,"value":"MQ=="}]                        consul kv export
    [{"Key":"a","Flags":0,"Value":"MQ==",...}]                    Consul's HTTP API

An object with `key` and `value` fields is also a valid kvctl record, so it is decoded only if
`--format` asks for that. Otherwise it is stored as written, with a warning.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from kvctl.transfer.entries import InputReport, LoadedRecord
from kvctl.transfer.jsonl import Fields, decoded, from_base64
from kvctl_node.errors import InvalidRequestError


class _EtcdPair(msgspec.Struct):
    key: str | None = None
    value: str | None = None
    """etcd omits an empty value."""
    lease: int | str = 0


class _EtcdResponse(_EtcdPair):
    """A range response, or a single pair that was extracted from one."""

    header: dict[str, msgspec.Raw] | None = None
    kvs: list[_EtcdPair] = []
    more: bool = False


class _ConsulPair(msgspec.Struct):
    key: str | None = None
    value: str | None = None
    api_key: str | None = msgspec.field(default=None, name="Key")
    api_value: str | None = msgspec.field(default=None, name="Value")


_etcd_decoder = msgspec.json.Decoder(_EtcdResponse)
_consul_decoder = msgspec.json.Decoder(_ConsulPair)


def exporter_of(fields: Fields) -> str | None:
    """Return the store that exported an object with these fields, if it is a known one."""
    if b'"revision"' in bytes(fields.get("header", b"")) and (
        fields.keys() <= {"header", "kvs", "more", "count"}
    ):
        return "etcd"
    return "consul" if fields.keys() >= {"Key", "Value", "Flags"} else None


def warn_if_encoded(fields: Fields, report: InputReport) -> None:
    """Add a warning if a kvctl record has the extra fields of an etcd or Consul export."""
    for marker, store in (("mod_revision", "etcd"), ("flags", "Consul")):
        if marker in fields and "enc" not in fields:
            warning = f"the records look like {store}'s base64 export but were not decoded"
            report.warnings[warning] = f"load them with --format {store.lower()} to decode them"


def parse_etcd(text: bytes, report: InputReport) -> Iterator[LoadedRecord | InvalidRequestError]:
    """Yield a record or an error for each pair. Raise `InvalidRequestError` for other JSON."""
    response = decoded(text, _etcd_decoder)
    if response.kvs and all(pair.value is None for pair in response.kvs):
        raise InvalidRequestError(
            "the etcd export contains keys but no values", hint="export without --keys-only"
        )
    if response.more:
        report.warnings["the etcd export is incomplete"] = "export without --limit to get every key"
    for pair in response.kvs or ([] if response.header is not None else [response]):
        if pair.lease:
            report.ignored_fields.add("lease")
        try:
            if pair.key is None:
                raise InvalidRequestError("invalid record: missing field `key`")
            key = from_base64(pair.key, pair.key, "key").decode("utf-8", "surrogateescape")
            yield LoadedRecord(key, (from_base64(key, pair.value or "", "value"),))
        except InvalidRequestError as error:
            yield error


def parse_consul(text: bytes) -> list[LoadedRecord]:
    """Return the record for one exported pair. Raise `InvalidRequestError` if it is invalid."""
    pair = decoded(text, _consul_decoder)
    key = pair.key or pair.api_key
    if key is None:
        raise InvalidRequestError("invalid record: missing field `key`")
    return [LoadedRecord(key, (from_base64(key, pair.value or pair.api_value or "", "value"),))]
