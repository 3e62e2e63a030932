"""Programs written against 0.16.0: `update`, `batch`, `watch --initial` and `exec` steps."""

import pytest

pytestmark = pytest.mark.long


def test_pipelines_update_batch_and_watch_keys(shell):
    shell(r"""
        kvctl up -n 3
        printf '%s\n' 'put job:1 queued' 'put job:10 done' 'put doc {"a":1}' | kvctl batch
        prints '{a:1}' kvctl get doc
        kvctl update job:1 -q -- tr a-z A-Z
        prints $'job:1\tQUEUED' kvctl get job:1 --with-key
        same 2 "$(kvctl watch job:1 --initial --for 1s | grep -c job:1)" 'watch --initial'
        kvctl del job:1 job:10
        exits 124 kvctl get job:1 --wait 200ms
    """)


def test_a_scenario_runs_a_program_and_ignores_checks_in_its_cleanup(shell):
    shell(r"""
        kvctl up
        printf '%s\n' 'title = "A program"' \
            '[[step]]' 'run = "kvctl exec -- sh -c \"exit 2\""' 'exit = 2' \
            '[[finally]]' 'run = "kvctl put cleaned yes"' 'within = "1s"' \
            '[[finally.check]]' 'claim = "false"' 'value = "key"' 'equals = 0' >program.toml
        kvctl -c default run program.toml
        prints yes kvctl get cleaned
    """)
