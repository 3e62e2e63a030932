"""The messages exchanged between processes, and their framing (`codec`).

Messages between nodes are listed below by module. `peer_frames` has the decoders that only nodes
need.

    sender                    request                       response
    `peer_messages`
      put coordinator         ReplicaPut, ReplicaPuts       ReplicaPutAck, ReplicaPutReport
        to a remote DC        RelayedPut                    the same, from each replica there
      get coordinator         ReplicaGet, ReplicaGets       ReplicaSame, ReplicaGetReply
      scan coordinator        ReplicaScan                   ReplicaScanReply
      non-replica node        Forward                       ForwardReply
        any of the above                                    ReplicaRefused (a definite failure)
      every member            Ping                          PingAck
                              GossipDigest                  GossipReply, then GossipDeltas
    `register_messages`
      linearizable request    KeyRead                       KeyState
                              KeyPrepare, KeyAccept         KeyPromise, KeyAccepted, KeyOutbid
    `repair_messages`
      hint holder             HandoffPut                    HandoffAck
      cleanup                 HomeCopies                    HomeHeld
      anti-entropy            MerkleQuery, MerkleKeys       MerkleReply, MerkleKeysReply
                              RepairKeys                    RepairKeysReply
      key's first primary     ReapQuestion, ReapOrder       ReapAnswer, ReapDone
      clock GC                PruneQuery                    PruneReply
      node with stale disk    WitnessQuery                  WitnessReply
    `consensus_messages`
      every member            MapStatus                     MapStatus, MapNews
      Paxos proposer          MapPrepare, MapAccept         MapPromise, MapAccepted, MapOutbid

Messages between clients and nodes are in `client_messages`, and `primary_quorums` describes what a
redirected request needs. Everything else that a node reports is also typed, and kvctl decodes it
with these same types:

* `status`: a node's status snapshot.
* `request_counts`: the snapshot's request counts and latency histograms.
* `admin_messages`: admin commands, with their argument and result types.
* `inspect_messages`: the admin commands that return a node's own records.
* `events`, `event_clock`: event log entries and the vector clock that orders them.
* `event_text`: the description of each event, for the node's log and kvctl's event views.
* `trace_messages`, `otlp`: request tracing and its export format.
* `storage_paths`: what a traced request did in the storage engine.
* `request_facts`: what the coordinator of a traced request observed.
* `link_fault`, `host_fault`: injected network and host faults.
"""
