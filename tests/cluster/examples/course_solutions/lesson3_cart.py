import json


def merge(result):
    return {item for value in filter(None, result.values) for item in json.loads(value)}


def read_cart(client, key):
    return merge(client.get(key))


def add_item(client, key, item):
    result = client.get(key)
    client.put(key, json.dumps(sorted(merge(result) | {item})), context=result.context)
