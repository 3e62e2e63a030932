"""Programs written against 0.19.0: availability, stale reads in Python, and module paths."""

import pytest

pytestmark = pytest.mark.long


def test_status_reports_the_availability(shell):
    shell(r"""
        kvctl up -n 3
        kvctl kill n1 n2
        same dict "$(kvctl status -o json | json '["availability"].__class__.__name__')" status
        exits 1 kvctl status --check-quorum
    """)


def test_a_client_allows_stale_reads(shell):
    shell(r"""
        kvctl up -n 3
        kvctl put user:1 alice -w 3
        kvctl kill n1 n2
        prints alice python -c '
import kvctl
with kvctl.connect(allow_stale=True) as client:
    print(client.get("user:1").value.decode())'
    """)


def test_the_documented_module_paths_work(shell):
    shell(r"""
        python -c 'from kvctl.check import History, check'
        python -c 'from kvctl.pytest_plugin import factories; factories.kvctl_proc'
        python -c 'import kvctl; kvctl.Verdict; kvctl.check.HistoryError'
        python -m kvctl.cassandra.local.install 1.0 2>error || grep -q 'Cassandra version' error
    """)
