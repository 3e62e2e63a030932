"""Tests that CURVE key files are created once, private, and rejected if exposed or corrupt."""

import stat
from pathlib import Path

import pytest
import zmq

from kvctl_node.errors import ConfigError
from kvctl_node.runtime.curve_keys import (
    CurveKey,
    create_keys,
    key_path,
    load_key,
    load_public_key,
    read_keys,
)


def file_mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_keys_are_created_private_for_nodes_and_client(tmp_path: Path) -> None:
    keys = tmp_path / "keys"
    create_keys(keys, ["n1", "n2"])
    assert sorted(path.name for path in keys.iterdir()) == ["client.key", "n1.key", "n2.key"]
    assert file_mode(keys) == 0o700
    assert {file_mode(path) for path in keys.iterdir()} == {0o600}
    pair = load_key(key_path(keys, "n1"))
    assert zmq.curve_public(pair.secret.encode()) == pair.public.encode()


def test_concurrent_key_creation_keeps_first_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_keys(tmp_path, ["n1"])
    before = key_path(tmp_path, "n1").read_bytes()
    # Simulate another process creating the file after the existence check.
    monkeypatch.setattr(Path, "exists", lambda self: False)
    create_keys(tmp_path, ["n1", "n2"])
    assert key_path(tmp_path, "n1").read_bytes() == before
    assert load_key(key_path(tmp_path, "n2")) != load_key(key_path(tmp_path, "n1"))
    assert len(list(tmp_path.iterdir())) == 3, "no temporary file is left"


@pytest.mark.parametrize("name", ["client", "../n1", "N1", ""])
def test_invalid_node_name_is_rejected(tmp_path: Path, name: str) -> None:
    with pytest.raises(ConfigError, match="invalid node name"):
        create_keys(tmp_path / "keys", [name])


@pytest.mark.parametrize("mode", [0o640, 0o604])
def test_exposed_secret_key_is_rejected_with_chmod_hint(tmp_path: Path, mode: int) -> None:
    create_keys(tmp_path, ["n1"])
    path = key_path(tmp_path, "n1")
    path.chmod(mode)
    with pytest.raises(ConfigError, match="other users") as caught:
        load_key(path)
    assert caught.value.hint == f"run `chmod 600 {path}`"


def test_public_only_key_file_may_be_readable_but_cannot_authenticate(tmp_path: Path) -> None:
    create_keys(tmp_path, ["n1"])
    path = key_path(tmp_path, "n1")
    public = load_key(path).public
    path.write_text(f'{{"public": "{public}"}}')
    path.chmod(0o644)
    assert load_public_key(path) == CurveKey(public)
    with pytest.raises(ConfigError, match="does not contain a secret key"):
        load_key(path)


def test_missing_key_error_suggests_doctor_fix(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="cannot read key file") as caught:
        load_key(tmp_path / "n1.key")
    assert "kvctl doctor --fix" in caught.value.hint


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "[]",
        '{"public": 1}',
        '{"public": "short", "secret": ""}',
        '{"public": "' + "\x7f" * 40 + '"}',
        '{"public": "' + "ä" * 40 + '"}',
        '{"public": "' + "#" * 40 + '"}',
    ],
)
def test_corrupt_key_file_raises_config_error(tmp_path: Path, text: str) -> None:
    path = tmp_path / "n1.key"
    path.write_text(text)
    path.chmod(0o600)
    with pytest.raises(ConfigError):
        load_public_key(path)


def test_corrupt_key_file_does_not_hide_other_keys(tmp_path: Path) -> None:
    create_keys(tmp_path, ["n1", "n2"])
    temporary = tmp_path / ".n3.key.123"
    temporary.write_bytes(key_path(tmp_path, "n1").read_bytes())
    key_path(tmp_path, "n1").write_text("rubbish")
    keys, unreadable = read_keys(tmp_path)
    assert sorted(keys) == ["client", "n2"]
    assert len(unreadable) == 1
    assert "n1.key" in unreadable[0].message
