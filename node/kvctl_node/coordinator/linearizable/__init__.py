"""Linearizable keys: one instance of CASPaxos per key, among the key's primary replicas.

A key is linearizable if it starts with a prefix in `ClusterConfig.linearizable`. Every get, put and
delete of such a key uses this protocol, whichever client sends it. Mixing it with plain writes
would be unsafe: a proposal that is never chosen could erase a plain write, and a recovery round
could resurrect a value that a plain delete removed.

    get     read ─────────────────────── chosen? ─ yes ─▶ respond
                                            │ no
    put     prepare ─ majority promised ─▶ apply the request to the highest proposal
                ▲                           │
                └─ outbid ◀── accept ◀──────┘
                                 └─ majority voted ─▶ respond

1. The coordinator is a primary replica that may vote. Clients and forwarding nodes prefer the first
   one, and it runs one request per key at a time, so a healthy cluster has no competing proposers.
   Fallback nodes take no part.
2. An acceptor promises a ballot only if it is higher than any that the acceptor has promised or
   holds, and accepts a proposal unless it knows a higher ballot. Replies are matched to their
   round, so ballots need not be unique.
3. The coordinator handles its own message, and commits, before it sends. Every message has a
   deadline, which tombstone GC relies on. A round is repeated if the coordinator may have lost its
   record in the meantime.
4. A read or a failed condition reports only a *chosen* proposal: one that a majority voted for in
   the current ring epoch, or the absence of a record on a majority. Anything else could still be
   lost, so it is first proposed again under a new ballot.
5. A write that fails before its proposal is stored locally was not applied. After that, it is never
   applied again, not even by a retry. It succeeds if a later round chooses a proposal with its
   request ID, and is indeterminate otherwise.
6. Acceptors vote only within their own ring epoch, and a ring change abandons all rounds. While a
   range moves, every round needs a majority of both replica sets.
7. The round that first sees an expired value replaces it with a tombstone, so that a slower clock
   cannot bring it back.

* `proposer`: the coordinator of one request.
* `writes`: what a put asks for, and whether its condition holds.
* `responses`: the response for each outcome.
* `key_queues`: the queue of requests for each key.

The acceptor's side is in `replication.replica`: `acceptor`, `promises` and `voting_rights`.
`causality.register` defines the stored proposal.

Source: Rystsov, "CASPaxos: Replicated State Machines without logs", 2018.
"""
