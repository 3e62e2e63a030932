"""Lesson 2: never show a stale price.

The cluster has four nodes, and its defaults are N=3, R=1, W=1 and sloppy quorums. Override them in
these two requests, so that a read returns the last acknowledged price or fails. Both functions must
keep working while one of the key's replicas is unreachable. Earlier prices may have been written
with the defaults. Let exceptions propagate.

See `kvctl help Client.put` and `kvctl help Client.get` for the options.
"""


def save_price(client, key: str, price: int) -> None:
    client.put(key, str(price))


def load_price(client, key: str) -> int:
    return int(client.get(key).value)
