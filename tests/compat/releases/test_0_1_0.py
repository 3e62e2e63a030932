"""Programs written against 0.1.0: keys, siblings, exit codes, faults and the Python client."""

import pytest

import kvctl

pytestmark = pytest.mark.long


def test_keys_and_exit_codes(shell):
    shell(r"""
        exits 5 kvctl status
        printf '[quorum]\nmode = "strict"\n' >shop.toml
        printf '[[nodes]]\nname = "%s"\n' n1 n2 n3 >>shop.toml
        kvctl up --config shop.toml
        printf 'two\nlines\n' | kvctl put note -
        kvctl get note | cmp - <(printf 'two\nlines\n')
        kvctl put color red --blind
        kvctl put color blue --blind -w 3 -o json | json '["acked"][2]'
        exits 6 kvctl get color
        kvctl resolve color --value purple
        kvctl put color green --context "$(kvctl get color -o json | json '["context"]')"
        kvctl kill "$(kvctl where color -o json | json '["primaries"][0]')"
        prints green kvctl get color
        exits 3 kvctl get color -r 3 --timeout 1s
        kvctl del color
        exits 1 kvctl get color
        exits 2 kvctl get
        echo '{"key": "raw", "value": "/wA=", "enc": "base64"}' | kvctl load
        kvctl dump raw | prints /wA= json '["value"]'
    """)


def test_python_client():
    with kvctl.Cluster(nodes=3) as cluster, cluster.client() as client:
        client.put("cart", "apple", blind=True)
        client.put("cart", b"pear", blind=True)
        cart = client.get("cart")
        assert sorted(sibling.value for sibling in cart.siblings) == [b"apple", b"pear"]
        with pytest.raises(kvctl.ConflictError):
            print(cart.value)
        client.put("cart", "fruit", context=cart.context)
        assert client.get("cart").value == b"fruit"

        with client.batch() as batch:
            for number in range(20):
                batch.put(f"n:{number}", str(number))
        client.delete("n:7")
        assert len(list(client.scan("n:"))) == 19

        cluster.partition(["n1"], ["n2", "n3"])
        assert len(cluster.faults()) == len(cluster.heal()) == 1
