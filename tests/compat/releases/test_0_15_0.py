"""Programs written against 0.15.0: empty values, dashes and several keys in pipelines."""

import pytest

pytestmark = pytest.mark.long


def test_pipelines_store_empty_values_and_dashes(shell):
    shell(r"""
        kvctl up -n 3
        true | kvctl put flag -
        prints '' kvctl get flag
        kvctl put color red --blind
        kvctl put color blue --blind
        true | kvctl resolve color --value -
        prints - kvctl get color
        kvctl put color green --blind
        kvctl resolve color --merge 'grep absent | head -1'
        prints '' kvctl get color
        kvctl put -- - dash
        prints $'-\tdash\nflag\t\n-\tdash' kvctl get -- - flag -
        true | kvctl del -
        exits 1 kvctl get -
        exits 2 kvctl del node n1
        kvctl where flag --explain
        kvctl scan -0 | xargs -0 -rn1 "$(python -c 'import sys; print(sys.executable)')" \
            -m kvctl del --
        prints '' kvctl scan
    """)
