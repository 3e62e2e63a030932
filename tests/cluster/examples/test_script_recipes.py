"""Tests that run the recipes of the `scripts` guide as printed, in bash and on real nodes."""

import itertools
import json
import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvctl import Cluster
from tests.cluster.examples.__main__ import PAGES
from tests.cluster.examples.shown_commands import Reader
from tests.dashboard.search.sample_keys import SAMPLES, SampleKey, write_sample
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed")

RECIPES = "".join(re.findall(r"(?s)```bash\n(.*?)```", PAGES["scripts"].read_text("utf-8")))
CODE = "$(touch ran)'\";touch ran\n`touch ran`\\"
"""Text that creates the file `ran` if a shell evaluates it."""
LINEARIZABLE = "-lock"
CONFLICTING = [sample for sample in SAMPLES if sample.name in ("conflicting", "many-siblings")]
# Most of the dashboard's samples have siblings, which would hide how a recipe treats their content.
UNAMBIGUOUS = [
    *(
        sample._replace(values=sample.values[:1]) if sample.kind == "value" else sample
        for sample in SAMPLES
        if sample not in CONFLICTING
    ),
    SampleKey("code", "PATH", (f"{CODE}\n\n".encode(),)),
    SampleKey("code-in-key", "a;touch ran;b", (b"x",)),
    SampleKey("nul", "zero", (b"a\0b",)),
    SampleKey("traversal", "../ran", (b"x",)),
    SampleKey("expiring", "doc", (b'{"a":1}',), "expiring"),
]
EVERY_KIND = [*UNAMBIGUOUS, *CONFLICTING]
_prefix_numbers = itertools.count(100)


class Script:
    """A bash script that defines the recipes, and a key prefix of its own."""

    def __init__(self, cluster: Cluster, folder: Path, options: str) -> None:
        self.client, self.folder = cluster.client(), folder
        self.prefix = f"-{next(_prefix_numbers)}{CODE}"
        self._environment = Reader(cluster.home, folder, cluster.name).environment
        self._prelude = f"{options}\n{RECIPES}"

    def start(self, *words: str, line: str = '"$@"') -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            ["bash", "-c", self._prelude + line, "bash", *words],
            cwd=self.folder,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )

    def __call__(self, *words: str, line: str = '"$@"') -> tuple[int, bytes]:
        """Call a recipe, and return its exit code and output."""
        process = self.start(*words, line=line)
        output, _ = process.communicate()
        return process.returncode, output

    def key(self, sample: SampleKey) -> str:
        return (self.prefix + sample.key)[:1000]

    def write(self, *samples: SampleKey) -> None:
        for sample in samples:
            key = self.key(sample)
            if sample.kind == "expiring":
                self.client.put(key, sample.values[0], ttl_s=3600)
            else:
                write_sample(self.client, sample._replace(key=key))
            if sample.kind == "expired":
                wait_until(lambda key=key: not self.client.get(key).found)

    def stored(self, prefix: str = "") -> dict[str, list]:
        """Return the type, content and expiry of each key's versions, by the rest of the key."""
        prefix = prefix or self.prefix
        return {
            result.text.removeprefix(prefix): [
                (version.type, version.elements or version.value, version.expires_ms)
                for version in result.siblings
            ]
            for result in self.client.scan(prefix, r="all")
        }


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=3, linearizable=[LINEARIZABLE]) as cluster:
        yield cluster


@pytest.fixture(params=["lax", pytest.param("strict", marks=pytest.mark.long)])
def script(request, cluster, tmp_path):
    script = Script(cluster, tmp_path, "set -euo pipefail" if request.param == "strict" else "")
    with script.client:
        yield script
    assert list(tmp_path.rglob("ran")) == []


@pytest.fixture(
    params=[
        pytest.param(
            sample, id=sample.name, marks=() if sample.name == "code" else pytest.mark.long
        )
        for sample in EVERY_KIND
    ]
)
def sample(request, script):
    """One kind of key, which is the only key under the script's prefix."""
    if request.param.name == "linearizable":
        script.prefix = LINEARIZABLE + script.prefix
    script.write(request.param)
    return request.param


def content_of(sample: SampleKey) -> bytes | None:
    """Return what `get` prints for an unambiguous sample, or None if its key does not exist."""
    if sample.name in ("absent", "deleted", "expired"):
        return None
    return {"counter": b"3", "set": b"[/]\na\\nb\nred\n"}.get(sample.kind) or sample.values[0]


def test_set_field(script, sample):
    before = script.stored()
    code, _ = script("set_field", script.key(sample), CODE, CODE)
    if content_of(sample) is None or sample.name == "expiring":
        [(_, old, old_expiry)] = before.get(sample.key, [("value", b"{}", None)])
        [(_, new, new_expiry)] = script.stored()[sample.key]
        assert (code, new_expiry) == (0, old_expiry)
        assert json.loads(new) == {**json.loads(old), CODE: CODE}
    else:
        assert code != 0
        assert script.stored() == before


def test_get_or_and_wait_for(script, sample):
    key, content = script.key(sample), content_of(sample)
    if content is None:
        assert script("get_or", key, CODE, line='"$@" 2>&1') == (0, CODE.encode())
        assert script("wait_for", key, "100ms") == (124, b"")
    else:
        expected = (6, b"") if sample in CONFLICTING else (0, content)
        assert script("get_or", key, CODE) == script("wait_for", key, "1m") == expected


def test_wait_for_value(script):
    key = script.prefix + "job:1"
    script.client.put(key, "running")
    script.client.put(key + "0", CODE)
    assert script("wait_for_value", key, CODE, "1ms") == (124, b"")
    script.client.put(key, CODE)
    assert script("wait_for_value", key, CODE, "1h") == (0, b"")


@pytest.mark.ci
def test_get_or_prints_other_errors(script):
    code, output = script("get_or", "", "default", line='"$@" 2>&1')
    assert (code, output[:6]) == (2, b"error:")


def test_export_prefix(script, sample):
    code, output = script(script.prefix, line='trap "env -0" EXIT; export_prefix "$1"')
    exported = [entry for entry in output.split(b"\0") if entry.startswith(b"APP_")]
    if content_of(sample) is None:
        assert (code, exported) == (0, [])
    elif sample.name in ("plain", "empty", "long", "code", "expiring"):
        name = script.key(sample).removeprefix(script.prefix)
        assert (code, exported) == (0, [f"APP_{name}=".encode() + content_of(sample)])
    else:
        assert code != 0
        assert exported == []


def test_files_are_fetched_and_stored_again(script, sample):
    code, _ = script("fetch_files", script.prefix, "-files")
    if sample in CONFLICTING or sample.name in ("long", "traversal"):
        assert code != 0
        assert list((script.folder / "-files").iterdir()) == []
        return
    assert code == 0
    copy, content = f"copy{script.prefix}", content_of(sample)
    assert script("store_files", "-files", copy) == (0, b"")
    expected = {} if content is None else {sample.key: [("value", content, None)]}
    assert script.stored(copy) == expected


@pytest.mark.long
def test_delete_matching(script):
    script.write(*EVERY_KIND)
    before = script.stored()
    assert script("delete_matching", script.prefix, "no match")[0] == 0
    assert script("delete_matching", script.prefix, "[")[0] != 0
    assert script.stored() == before
    assert script("delete_matching", script.prefix, "[^t]$")[0] == 0
    assert script.stored() == {"cart": before["cart"]}


def test_count_each(script, sample):
    before, new_key = script.stored(), "new" + script.key(sample)
    code, output = script("count_each", new_key, script.key(sample))
    assert script.client.get(new_key).total == 1
    if sample.kind == "counter" or content_of(sample) is None:
        assert (code, output) == (0, b"1\n%d\n" % (int(content_of(sample) or 0) + 1))
    else:
        assert (code, script.stored()) == (4, before)


@pytest.mark.ci
@pytest.mark.parametrize("is_linearizable", [False, True])
def test_rename_prefix_moves_every_key_even_under_its_old_prefix(script, is_linearizable):
    if is_linearizable:
        script.prefix = LINEARIZABLE + script.prefix
    script.write(*(sample for sample in UNAMBIGUOUS if sample.kind != "set" or not is_linearizable))
    before = script.stored()
    assert script("rename_prefix", script.prefix, script.prefix + "new:")[0] == 0
    assert script.stored() == {f"new:{key}": versions for key, versions in before.items()}


@pytest.mark.long
def test_rename_prefix_deletes_nothing_unless_every_key_was_copied(script):
    script.write(*EVERY_KIND)
    before = script.stored()
    siblings, taken, too_long = ("", "new:"), ("cart", "blank"), ("k", "x" * 100)
    for old, new in (siblings, taken, too_long):
        assert script("rename_prefix", script.prefix + old, script.prefix + new)[0] != 0
        assert script.stored() == before


@pytest.mark.ci
@pytest.mark.parametrize("damage", ["d", "1d", "s/first/other/"])
def test_rename_prefix_deletes_nothing_if_a_successful_load_missed_data(script, damage):
    for key in ("a", "b"):
        script.client.put(script.prefix + key, "first")
    before = script.stored()
    lossy_load = f"""kvctl() {{
        if [ "$1" = load ]; then sed {damage} | command kvctl load; else command kvctl "$@"; fi
    }}; "$@" """
    assert script("rename_prefix", script.prefix, "new" + script.prefix, line=lossy_load)[0] == 1
    assert script.stored() == before


@pytest.mark.long
def test_rename_prefix_keeps_a_concurrent_write(script):
    script.client.put(script.prefix + "old", "first")
    racing = 'key=$2; jq() { kvctl put -- "$key" later; command jq "$@"; }; "$@"'
    assert (
        script("rename_prefix", script.prefix + "old", script.prefix + "new", line=racing)[0] == 0
    )
    assert script.stored()["new"] == [("value", b"first", None)]
    assert ("value", b"later", None) in script.stored()["old"]


@pytest.mark.long
def test_follow_prefix(script):
    script.write(*EVERY_KIND)
    with script.start("follow_prefix", script.prefix) as process:
        try:
            mirrors = map(json.loads, process.stdout)
            next(mirrors)
            script.client.delete(script.prefix + "cart")
            script.client.increment(script.prefix + "visits")
            expected = {
                result.text: result.to_json()["siblings"]
                for result in script.client.scan(script.prefix)
            }
            assert expected in mirrors
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("flock"), reason="flock is not installed")
def test_with_lock_serializes_updates_of_a_plain_key(script):
    job = ("kvctl", "update", "--default", "", "--", script.prefix, "--")
    append = ("sh", "-c", "cat; sleep 0.2; printf x")
    with ThreadPoolExecutor(4) as threads:
        runs = [threads.submit(script, "with_lock", "lock", *job, *append) for _ in range(4)]
    assert [run.result()[0] for run in runs] == [0] * 4
    assert script.client.get(script.prefix).value == b"xxxx"


@pytest.mark.skipif(not shutil.which("flock"), reason="flock is not installed")
def test_with_lock_is_not_held_by_a_background_child(script):
    with script.start("with_lock", "lock", "sh", "-c", "sleep 600 &") as job:
        try:
            assert job.wait() == 0
            assert script("flock", "--nonblock", "lock", "true")[0] == 0
        finally:
            os.killpg(job.pid, signal.SIGKILL)


@pytest.mark.ci
def test_ctrl_c_stops_a_script(script):
    script.client.put(script.prefix, "kept")
    line = 'kvctl watch --initial -- "$1"; kvctl del -- "$1"'
    with script.start(script.prefix, line=line) as process:
        process.stdout.readline()
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait() == -signal.SIGINT
    assert script.client.get(script.prefix).value == b"kept"


@pytest.mark.long
def test_every_recipe_fails_without_a_quorum_and_changes_nothing(script, cluster):
    prefix, key = script.prefix, script.prefix + "doc"
    calls = {
        "set_field": (key, "a", "b"),
        "get_or": (key, "default"),
        "wait_for": (key, "300ms"),
        "wait_for_value": (key, "{}", "300ms"),
        "delete_matching": (prefix, "."),
        "count_each": (prefix + "hits",),
        "store_files": (".", prefix),
        "fetch_files": (prefix, "files"),
        "export_prefix": (prefix,),
        "rename_prefix": (prefix, prefix + "new:"),
        "follow_prefix": (prefix,),
        "with_lock": ("lock", "kvctl", "get", "--", key),
    }
    assert list(calls) == re.findall(r"(?m)^(\w+)\(\)", RECIPES)
    script.client.put(key, "{}", w="all")
    with cluster.kill("n2", "n3"):
        for name, arguments in calls.items():
            code, output = script(name, *arguments)
            assert (name, code != 0, output) == (name, True, b"")
    cluster.wait("converged", timeout_s=120)
    assert script.stored() == {"doc": [("value", b"{}", None)]}
