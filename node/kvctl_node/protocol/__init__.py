"""What travels between processes: message types and their framing (`codec`).

Between nodes, by the file that has them. `peer_frames` is what only nodes decode.

    who asks                  with                          and is answered by
    `peer_messages`
      a put's coordinator     ReplicaPut, ReplicaPuts       ReplicaPutAck, ReplicaPutReport
        in another center     RelayedPut                    the same, from each owner there
      a get's coordinator     ReplicaGet, ReplicaGets       ReplicaSame, ReplicaGetReply
      a scan's coordinator    ReplicaScan                   ReplicaScanReply
      who holds no copy       Forward                       ForwardReply
        any of these                                        ReplicaRefused: not done, for certain
      every member            Ping                          PingAck
                              GossipDigest                  GossipReply, then GossipDeltas
    `repair_messages`
      who keeps a hint        HandoffPut                    HandoffAck
      who holds a stray copy  HomeCopies                    HomeHeld
      an owner that compares  MerkleQuery, MerkleKeys       MerkleReply, MerkleKeysReply
                              RepairKeys                    RepairKeysReply
      a key's first owner     ReapQuestion, ReapOrder       ReapAnswer, ReapDone
      an old disk             ScreenQuestion                ScreenAnswer
    `map_messages`
      every member            MapStatus                     MapStatus, MapNews
      who proposes a map      MapPrepare, MapAccept         MapPromise, MapAccepted, MapOutbid

Between clients and nodes: `client_messages`. What people and tools learn from a node is one typed
contract, which kvctl decodes and never spells by hand:

* `status`: a node's snapshot of itself.
* `admin_messages`: operators' commands, each with the types of its arguments and its answer.
* `events`: what happened, one line each.
* `trace_messages`: what was done for a single request, and when; `otlp` writes such things down.
* `link_fault`, `machine_fault`: faults of the network and of the machine, injected on purpose.
"""
