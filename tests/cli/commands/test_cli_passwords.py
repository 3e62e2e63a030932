"""A seeded search for a URL's password in every output and file of the commands that take one."""

import json
import random
import shutil
from contextlib import closing
from urllib.parse import quote

import pytest

from kvctl.text.store_url import parse_url, without_password
from tests.cli.cli_run import Command
from tests.cluster.check.external_stores import redis_server
from tests.unit.extensions.targets.test_etcd import serving

MARK = "zq7x"
"""Text between the awkward parts of a password, which no escaping or truncation can hide."""
AWKWARD = [*"/:@?#&*'\"`\\ \n\t\x1b[]{}$,é", "//", "://", "%", "%40", "a" * 130]
RECORD = b'{"key": "k", "value": "v"}'
CHECK = "check --time=0.1s --clients=1 --rate=50"
WITH_TARGET = [
    "dump --target {url}",
    "dump a: --target={url}",
    "load --target {url}",
    "load - --dry-run --target {url}",
    "bench --cleanup --target {url}",
    f"{CHECK} --target {{url}} --out run",
    "check --analyse run",
    "check --replay run",
]
MISPLACED = [
    "dump {url}",
    "dump a {url}",
    "load {url}",
    "bench {url}",
    "check {url} --out run",
    "check {url} --import missing",
    "check --import {url}",
    "check --replay {url}",
    "dump -c {url}",
    "{url} dump",
]
needs_redis = pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed")


def random_login(seed):
    """Return a user name, a password, and the login as it is written in a URL."""
    rng = random.Random(seed)
    user = rng.choice(["", "app", "team/app", "a//b", "me@example", "a?b", "é[1]"])
    password = MARK + "".join(part + MARK for part in rng.sample(AWKWARD, 4))
    typed = quote(password, safe="") if rng.random() < 0.3 else password.replace("%", "%25")
    return user, password, f"{user}:{typed}@"


@pytest.fixture
def search(monkeypatch, tmp_path):
    """A function that runs a command line, fails if it leaks a password, and returns its result."""
    directory = tmp_path / "outputs"
    directory.mkdir()
    monkeypatch.chdir(directory)
    monkeypatch.setenv("KVCTL_HOME", str(directory / "home"))

    def run(line, url, *options):
        arguments = [word.format(url=url) for word in line.split()]
        result = Command(monkeypatch)(*arguments, *options, stdin=RECORD)
        assert MARK not in result.text + result.stderr, (arguments, result)
        assert "internal error" not in result.stderr, (arguments, result)
        for path in directory.rglob("*"):
            assert MARK not in str(path)
            assert not path.is_file() or MARK.encode() not in path.read_bytes(), (arguments, path)
        return result

    return run


def test_redaction_removes_the_password_and_nothing_else():
    for seed in range(500):
        user, password, login = random_login(seed)
        text = f"redis://{login}127.0.0.1:1/2"
        assert (parse_url(text).user, parse_url(text).password) == (user, password)
        assert parse_url(without_password(text)) == parse_url(text)._replace(password="")


@pytest.mark.slow
@pytest.mark.parametrize("line", MISPLACED)
def test_a_misplaced_url_is_printed_without_its_password(search, line):
    with serving(lambda *request: (404, b"")) as address:
        for seed in range(12):
            scheme = ["redis", "rediss", "etcd", "cassandra"][seed % 4]
            options = [[], ["-o", "json"], ["--debug"]][seed % 3]
            result = search(line, f"{scheme}://{random_login(seed)[2]}{address}", *options)
            assert result.code != 0
            if line.split()[1:2] == ["{url}"]:
                assert "--target" in result.stderr


@pytest.mark.ci
def test_dump_still_takes_a_url_as_a_prefix(search):
    with serving(lambda *request: (404, b"")) as address:
        try:
            assert search("up -n 1", "").code == 0
            for seed in range(12):
                result = search("dump {url}", f"redis://{random_login(seed)[2]}{address}")
                assert (result.code, result.stdout, "--target" in result.stderr) == (2, b"", True)
            search("put {url}/k v", f"redis://{address}")
            found = search("dump {url}", f"redis://{address}")
            assert (len(found.lines), "--target" in found.stderr) == (1, False)
        finally:
            search("down --purge", "")


@needs_redis
@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=pytest.mark.long if seed else pytest.mark.ci) for seed in range(4)],
)
def test_a_session_with_redis_leaves_no_password_behind(search, tmp_path, seed):
    redis = pytest.importorskip("redis")
    _, password, _ = random_login(seed)
    user = ["team/app", "me@example", "a//b", "app"][seed]
    with redis_server(tmp_path / "redis") as open_url, closing(redis.from_url(open_url)) as client:
        client.execute_command("ACL SETUSER", user, "on", f">{password}", "~*", "+@all")
        url = open_url.replace("://", f"://{user}:{password.replace('%', '%25')}@")
        codes = [search(line, url).code for line in WITH_TARGET]
        assert search("bench --time=0.1s --keys=5 --in-flight=1 --target {url}", url).code == 0
    assert codes[:5] == [0] * 5
    assert codes[5] in (0, 7)  # So short a check may be inconclusive.


@pytest.mark.ci
@needs_redis
def test_a_redis_error_that_quotes_the_login_is_redacted(search, tmp_path):
    options = "--rename-command AUTH hidden --rename-command HELLO hidden2"
    with redis_server(tmp_path / "redis", options) as url:
        for seed in range(12):
            for line in WITH_TARGET[:6]:
                result = search(line, url.replace("://", f"://{random_login(seed)[2]}"), "--debug")
                assert "unknown command" in result.stderr


@pytest.mark.ci
def test_an_http_error_that_quotes_the_login_is_redacted(search):
    def echo(path, body, token):
        return 400, json.dumps({"rejected": body}).encode()

    with serving(echo) as address:
        for seed in range(12):
            user, _, login = random_login(seed)
            url = f"etcd://{'' if user else 'app'}{login}{address}"
            for line in WITH_TARGET[:6]:
                assert "rejected" in search(line, url, "--debug").stderr
