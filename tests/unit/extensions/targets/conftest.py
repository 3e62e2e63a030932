"""Fixtures that keep the user's own credentials out of the tests, and supply certificates."""

import os
import shutil
from pathlib import Path

import pytest

from tests.cluster.check.secured_stores import write_certificates


@pytest.fixture(autouse=True)
def no_credentials(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith(("CASSANDRA_", "ETCDCTL_", "REDISCLI_", "SSL_")):
            monkeypatch.delenv(name)


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the files of `write_certificates`."""
    if not shutil.which("openssl"):
        pytest.skip("OpenSSL is not installed")
    directory = tmp_path_factory.mktemp("certificates")
    write_certificates(directory)
    return directory
