"""The cluster as the dashboard sees it: one immutable view, and how it changes.

    nodes ──▶ feed ──▶ observation ──▶ reduce(view, observation) ──▶ ClusterView ──▶ screens
                            │
                            └──▶ recorder ──▶ file ──▶ replay feed ──▶ the same again

* `picture`: the view, the observations, and the function that applies them.
* `feeds`: the sources of observations, and recordings.
* `questions`: questions about a view, each answered by a pure function.
* `drawing`: the answers drawn in characters. `explained`: in sentences, for the help.

This package needs no screen: whatever follows from the view alone is computed here, and tested
without a terminal. Only `live_feed` uses sockets and processes.

Questions about a view. Each file answers one, with a pure function.

* `quorum_outlook`: what can still be read and written? `partition_plan`: and after this cut?
* `moves`: what moves while the members change?
* `key_walk`: where does a key go?
* `load_history`: what load did the nodes have recently?
* `sibling_clocks`: why are these versions siblings?
* `key_story`: which writes led to the current state of a key?
* `merkle_descent`: where do two nodes differ?
* `happened_before`: which event could have caused which?
* `event_words`: which events tell of one thing, and what is it, in a sentence?
"""
