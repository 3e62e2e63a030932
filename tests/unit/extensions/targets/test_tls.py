"""Tests for the TLS settings of Redis and etcd URLs, with handshakes in memory."""

import ssl
import subprocess

import pytest

from kvctl.extensions.targets import tls
from kvctl.text.store_url import parse_url
from kvctl_node.errors import InvalidRequestError
from tests.unit.extensions.targets.handshake import shake_hands


@pytest.fixture
def context(certificates, monkeypatch):
    """A function that returns a URL's context. In the URL, `~` is the certificates' directory."""
    monkeypatch.setenv("HOME", str(certificates))
    # These replace the system's CAs, which take long to load.
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates / "other-ca.pem"))
    monkeypatch.setenv("SSL_CERT_DIR", str(certificates / "missing"))
    tls._load_context.cache_clear()
    yield lambda query, scheme="rediss": tls.tls_context(parse_url(f"{scheme}://a:1?{query}"))
    tls._load_context.cache_clear()


@pytest.mark.parametrize(
    ("query", "host"),
    [
        ("", "127.0.0.1"),
        ("cacert=~/other-ca.pem&insecure=false", "127.0.0.1"),
        ("cacert=~/ca.pem", "another.invalid"),
    ],
)
def test_a_server_needs_a_trusted_issuer_and_the_right_name(context, certificates, query, host):
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(context(query), certificates, host)
    assert not shake_hands(context("insecure=true"), certificates, host)


def test_the_systems_cas_apply_only_if_the_url_names_none(context, certificates, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates / "ca.pem"))
    shake_hands(context(""), certificates)
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(context("cacert=~/other-ca.pem"), certificates)


def test_a_trusted_certificate_need_not_be_a_root(context, certificates):
    pinned = context("cacert=~/server.pem")
    shake_hands(pinned, certificates)
    assert pinned.verify_flags & ssl.VERIFY_X509_TRUSTED_FIRST


def test_the_client_key_is_in_its_own_file_or_with_the_certificate(context, certificates, tmp_path):
    both = tmp_path / "both.pem"
    both.write_text("".join((certificates / f"client.{end}").read_text() for end in ("pem", "key")))
    for query in ("cert=~/client.pem&key=~/client.key", f"cert={both}"):
        assert shake_hands(context(f"cacert=~/ca.pem&{query}"), certificates)


def test_etcdctls_variables_apply_only_to_etcd_and_yield_to_the_url(
    context, certificates, monkeypatch
):
    for name, file in {"CACERT": "ca.pem", "CERT": "client.pem", "KEY": "client.key"}.items():
        monkeypatch.setenv(f"ETCDCTL_{name}", str(certificates / file))
    assert shake_hands(context("", "etcds"), certificates)
    for refusing in (context("", "rediss"), context("cacert=~/other-ca.pem", "etcds")):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(refusing, certificates)


def test_etcd_needs_no_variable(context, certificates):
    assert not shake_hands(context("cacert=~/ca.pem", "etcds"), certificates)


@pytest.mark.parametrize(
    ("query", "problem", "remedy"),
    [
        ("insecure=yes", "'insecure'", ""),
        ("key=~/client.key", "client certificate", "cert=FILE"),
        ("cacert=~/missing.pem", "CA certificate", "cacert"),
        ("cacert=%00", "CA certificate", "cacert"),
        ("cert=~/client.pem&key=~/server.key", "client certificate", "key"),
    ],
)
def test_a_bad_setting_is_named(context, query, problem, remedy):
    with pytest.raises(InvalidRequestError, match=problem) as caught:
        context(query)
    assert remedy in caught.value.hint


def test_an_encrypted_key_is_rejected_without_a_prompt(context, certificates, tmp_path):
    key = tmp_path / "encrypted.key"
    options = ["-in", certificates / "client.key", "-out", key, "-aes128", "-passout", "pass:abcd"]
    subprocess.run(["openssl", "pkey", *options], check=True)
    with pytest.raises(InvalidRequestError, match="encrypted") as caught:
        context(f"cert=~/client.pem&key={key}")
    assert "openssl pkey" in caught.value.hint
