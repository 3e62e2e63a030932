"""The agreement on the cluster map: one instance of Paxos for each epoch, and who drives it.

It is pure: it takes messages and the time, and returns messages. Votes and maps are stored through
a port, and committed with the turn before any message is sent.

* `proposal`        one attempt to have a map decided, and one disk's votes on such attempts
* `map_chain`       the newest map on this disk, and the one this node acts by; how a disk that may
                    have forgotten a map finds the end of the chain
* `member_reports`  what the members say of themselves, first hand
* `next_map`        what the next map should be: the rules of driving a change
* `agreement`       one node's part: it votes, drives, learns and tells

The life of a change:

1. A person asks a node for it (`core/admin/topology`), which proposes its first map.
2. The voters decide, and every node begins to act by the new map.
3. The members do what the map asks for. Then the first voter by name proposes the next map.
4. This repeats until the map is stable.
"""
