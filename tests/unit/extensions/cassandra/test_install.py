"""Tests for downloading Cassandra. A script replaces Maven, so nothing is downloaded."""

import pytest

from kvctl.errors import NodeStartError
from kvctl.extensions.cassandra.local import install

pytestmark = pytest.mark.ci

DOWNLOAD = """
for argument; do
    case $argument in
        -DoutputDirectory=*) output=${argument#*=};;
        -Dcassandra.version=*) release=${argument#*=};;
    esac
done
mkdir "$output" && touch "$output/cassandra-all-$release.jar" "$output/jamm-0.4.0.jar"
"""


@pytest.fixture
def set_maven(tmp_path, monkeypatch):
    """Empty the cache, and return a function that sets the script that runs as `mvn`."""
    maven = tmp_path / "mvn"
    monkeypatch.delenv("CASSANDRA_HOME", raising=False)
    monkeypatch.setattr(install, "user_cache_path", lambda name: tmp_path / "cache")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def set_script(script):
        maven.write_text(f"#!/bin/sh\n{script}\n")
        maven.chmod(0o755)

    set_script("exit 1")
    return set_script


def test_a_failed_download_is_discarded_and_a_complete_one_is_reused(set_maven):
    set_maven(f"{DOWNLOAD}\necho '[ERROR] no route'; echo '[ERROR] see the help'; exit 1")
    with pytest.raises(NodeStartError, match="no route"):
        install.ensure_jars("4.1", print)
    assert list(install.cache_directory("4.1").parent.iterdir()) == []
    set_maven(DOWNLOAD)
    jars = install.ensure_jars("4.1", print)
    assert install.server_jar(jars).name == f"cassandra-all-{install.RELEASES['4.1']}.jar"
    set_maven("exit 1")
    assert install.ensure_jars("4.1", print) == jars


def test_a_download_can_lose_a_race_but_does_not_accept_an_incomplete_cache(set_maven):
    jars = install.cache_directory("5.0")
    jars.mkdir(parents=True)
    (jars / "jamm-0.4.0.jar").touch()
    set_maven(DOWNLOAD)
    with pytest.raises(NodeStartError) as raised:
        install.ensure_jars("5.0", print)
    assert str(jars) in raised.value.message
    set_maven(f'{DOWNLOAD}\ncp "$output"/* "$output/../../{jars.name}"')
    assert install.ensure_jars("5.0", print) == jars
