"""Readers for the base64-encoded JSON exports of etcd and Consul.

    {"header":{...},"kvs":[{"key":"YQ==","value":"MQ==",...}]}    etcdctl get -w json
    [{"key":"a","flags":0,"value":"MQ=="}]                        consul kv export
    [{"Key":"a","Flags":0,"Value":"MQ==",...}]                    Consul's HTTP API

A pair from `consul kv export`, or an etcd pair without its enclosing response, is also a valid
kvctl record. A wrong guess would silently store the wrong data, so such input requires `--format`.
"""

from collections.abc import Iterator

import msgspec

from kvctl.transfer.formats.expiry_fields import IGNORE_TTL_HINT
from kvctl.transfer.formats.jsonl import Fields, decode_json, from_base64
from kvctl.transfer.formats.reader_types import InputReport, LoadedRecord, RefusedRecordError
from kvctl_node.advice import Advice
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
_optional_string_decoder: msgspec.json.Decoder[str | None] = msgspec.json.Decoder(str | None)
_LEASE_HINT = Advice(
    "export with {} to keep the TTLs, or {ignore}",
    ("dump", "--target", "etcd://..."),
    ignore=IGNORE_TTL_HINT,
)
_CONSUL_API_FIELDS = frozenset({"Key", "Value", "Flags"})
_CONSUL_ENTERPRISE_FIELDS = frozenset({"namespace", "partition"})


def detect_exporter(fields: Fields) -> str | None:
    """Return the store that exported an object with these fields, if it is a known one."""
    if b'"revision"' in bytes(fields.get("header", b"")) and (
        fields.keys() <= {"header", "kvs", "more", "count"}
    ):
        return "etcd"
    return "consul" if fields.keys() >= _CONSUL_API_FIELDS else None


def find_pair_exporter(fields: Fields) -> str | None:
    """Return "etcd" or "consul" if the object is a base64 pair from that store."""
    if _is_etcd_pair(fields):
        return "etcd"
    is_from_api = fields.keys() >= _CONSUL_API_FIELDS and _is_base64(fields["Value"])
    return "consul" if is_from_api or _is_consul_pair(fields) else None


def reject_undecoded_export(fields: Fields) -> None:
    """Raise `InvalidRequestError` if the object is a base64 pair from etcd or Consul."""
    if _is_etcd_pair(fields):
        name, description = "etcd", "etcd key-value pairs with base64-encoded keys and values"
    elif _is_consul_pair(fields):
        name, description = "consul", "a Consul export with base64-encoded values"
    else:
        return
    raise InvalidRequestError(
        f"ambiguous format: the input looks like {description}",
        hint=f"pass `--format {name}` to decode the records, or `--format json` to load them as "
        "they are",
    )


def _is_etcd_pair(fields: Fields) -> bool:
    return (
        fields.keys() >= {"key", "mod_revision"}
        and "enc" not in fields
        and _is_base64(fields["key"])
        and ("value" not in fields or _is_base64(fields["value"]))
    )


def _is_consul_pair(fields: Fields) -> bool:
    # `flags` is a common field name, so the entire object has to match.
    return (
        fields.keys() - _CONSUL_ENTERPRISE_FIELDS == {"key", "flags", "value"}
        and bytes(fields["flags"]).isdigit()
        and _is_base64(fields["value"])
    )


def _is_base64(raw: msgspec.Raw) -> bool:
    """Return whether `raw` is a valid base64 string, or null, which represents an empty value."""
    try:
        from_base64("", decode_json(raw, _optional_string_decoder) or "", "value")
    except InvalidRequestError:
        return False
    return True


def parse_etcd(
    text: bytes, report: InputReport, *, ignore_ttl: bool
) -> Iterator[LoadedRecord | InvalidRequestError]:
    """Yield a record or an error for each pair. Raise `InvalidRequestError` for other JSON."""
    response = decode_json(text, _etcd_decoder)
    if response.kvs and all(pair.value is None for pair in response.kvs):
        raise InvalidRequestError(
            "the etcd export contains keys but no values", hint="export without --keys-only"
        )
    report.next_page_field = "more" if response.more else ""  # Only the last page counts.
    for pair in response.kvs or ([] if response.header is not None else [response]):
        try:
            if pair.key is None:
                raise InvalidRequestError("invalid record: missing field `key`")
            key = from_base64(pair.key, pair.key, "key").decode("utf-8", "surrogateescape")
            if pair.lease not in (0, "0") and not ignore_ttl:
                message = "the key has a lease, but an etcd export lacks its TTL"
                raise RefusedRecordError(key, message, _LEASE_HINT)
            yield LoadedRecord(key, (from_base64(key, pair.value or "", "value"),))
        except InvalidRequestError as error:
            yield error


def parse_consul(text: bytes) -> list[LoadedRecord]:
    """Return the record for one exported pair. Raise `InvalidRequestError` if it is invalid."""
    pair = decode_json(text, _consul_decoder)
    key = pair.key or pair.api_key
    if key is None:
        raise InvalidRequestError("invalid record: missing field `key`")
    return [LoadedRecord(key, (from_base64(key, pair.value or pair.api_value or "", "value"),))]
