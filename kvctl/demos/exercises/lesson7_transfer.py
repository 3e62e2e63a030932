"""Final exercise: move money between two accounts exactly once, without a transaction.

Every key is linearizable. An account holds a JSON object such as `{"balance": 100}`. You may add
fields to it, and create other keys.

Your function can crash or pause at any request, and any request or reply can be lost. Let those
errors propagate: the caller repeats the call with the same `transfer_id` until one returns, and may
do so while an earlier call is still running. Other transfers use the same accounts concurrently.

Before you start, consider what a second call must know about the first, and which write can record
that fact atomically with the change of a balance.
"""

import json


def transfer(client, transfer_id: str, source: str, target: str, amount: int) -> bool:
    """Move `amount` and return True, or return False if the source's balance is too low.

    All calls with one `transfer_id` must return the same result, even if money arrives in between.
    Money may be in transit until a call returns, but no balance may be negative.
    """
    for key, change in ((source, -amount), (target, amount)):
        account = json.loads(client.get(key).value)
        account["balance"] += change
        if account["balance"] < 0:
            return False
        client.put(key, json.dumps(account))
    return True
