"""Measure INCR and a rate limiter's script on one hot key, with `redis-benchmark`."""

import argparse
import csv
import statistics
import subprocess

import redis

import kvctl

LIMITER = (
    "local n = redis.call('incr', KEYS[1]) "
    "if n == 1 then redis.call('expire', KEYS[1], 600) end return n"
)
COMMANDS = {"INCR": ["INCR", "hot"], "script": ["EVAL", LIMITER, "1", "hot"]}
REQUESTS_BY_CONNECTIONS = {1: 600, 50: 6000}


def measure(url, command, connections, requests):
    """Return the requests per second. Fail unless each request was applied exactly once."""
    options = ["-u", url, "-c", str(connections), "-n", str(requests), "--csv"]
    output = subprocess.check_output(["redis-benchmark", *options, *command], text=True)
    with redis.from_url(url) as client:
        assert int(client.getdel("hot")) == requests
    return float(next(csv.DictReader(output.splitlines()))["rps"])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3)
    repeats = range(parser.parse_args().repeats)
    with kvctl.Cluster(nodes=3, linearizable=[""]) as cluster:
        cluster.set_gateway(kvctl.GatewaySettings(port=0, scripts=True))
        address = cluster.environment()["REDIS_URL"]
        for name, words in COMMANDS.items():
            for load in REQUESTS_BY_CONNECTIONS.items():
                rate = statistics.median(measure(address, words, *load) for _ in repeats)
                print(f"{name}, {load[0]} connections: {rate:.0f} per second", flush=True)
