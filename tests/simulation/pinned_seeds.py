"""Seeds that run in every test run: past failures, plus a few that cover what those miss.

A seed's behavior changes whenever the simulation consumes random numbers differently, so prefer to
preserve a bug as a scenario or a mutant. Remove the seed once that exists, or if the seed still
passes with the fix reverted.
"""

from __future__ import annotations

from typing import Final

PINNED_SEEDS: Final = {
    910119: "a node that restarted during a rebalance compared different ranges than its peers",
    12300467: "the oracle rejected a response that covered all attempts of a superseded write",
    16004646: "a vote that needed manual recovery was mistaken for a stalled rebalance",
    30007230: "the oracle rejected the documented case of a retry whose request ID was evicted",
    20002: "R = N, and W = 1",
    20003: "two nodes",
    20007: "membership changes combined with full-cluster crashes",
    20009: "wiped and restored disks",
    20012: "nearly every fault type on three nodes",
    20013: "R = W = 1, and vector clock pruning",
    130064: "six nodes",
}

PINNED_MULTI_DC_SEEDS: Final = {
    15000951: "the oracle assumed that a node that has seen a dot also has its request ID",
    15002709: "the epilogue expected five slow messages to arrive in the time allowed for four",
    92020178: "the oracle missed a replica set that existed only while the key was idle",
    82000318: "three data centers with sloppy quorums, outages, and wiped and restored disks",
    91000552: "three data centers with strict quorums, lossy links and corrupt records",
}
"""Pinned seeds for `--dc`."""
