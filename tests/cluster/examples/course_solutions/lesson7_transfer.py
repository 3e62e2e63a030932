import json

import kvctl


def apply_once(client, key, transfer_id, change):
    """Change a balance unless that overdraws it, and record the decision in the same write."""
    while True:
        current = client.get(key)
        account = json.loads(current.value)
        decisions = account.setdefault("decisions", {})
        if transfer_id in decisions:
            return decisions[transfer_id]
        accepted = account["balance"] + change >= 0
        decisions[transfer_id] = accepted
        if accepted:
            account["balance"] += change
        try:
            client.put(key, json.dumps(account), if_revision=current.revision)
        except kvctl.ConditionFailedError:
            continue
        return accepted


def transfer(client, transfer_id, source, target, amount):
    debited = apply_once(client, source, f"-{transfer_id}", -amount)
    return debited and apply_once(client, target, f"+{transfer_id}", amount)
