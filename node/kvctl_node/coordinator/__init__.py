"""Client requests: the node that coordinates one, from its arrival to its answer.

Read in this order:

1. `routing`: the way in. It decides which node coordinates a request.
2. `checks`: what is wrong with a request before anything is done about it.
3. `slots`, `quorum`: which nodes are asked, and when enough of them have answered;
   `center_slots` does so where there are several data centers.
4. `request`: what all coordinators have in common, and what they work with; then `puts/`, `gets/`
   and `scan_coordinator`.
5. `read_round`: what the replicas of a key hold, where they do not all hold the same.
6. `in_flight`: the table of requests under way. It hands each reply to its request, and tells it
   when its time is over.
7. `request_batch`: requests of one frame that share messages and a quorum.
8. `forwarding`: a request for keys that this node does not own goes to a node that does, once.

`traces` notes what is done, while somebody asks.
"""
