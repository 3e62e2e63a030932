"""A cluster whose time stands still: one step after the other, taken by a person or a file.

1. `run`: a run, from its settings and its steps; back and forth. `script`: the same as a file.
2. `grammar`: the steps. `usage`: how their words are read. `meanings`: what these ask of the
   cluster. `settings`: the first line of a file.
3. `stepped_cluster`: what each step does. `watched_cluster`: keeps the messages, and tells what
   happens.
4. `air`: the messages under way, and how they are named. `message_words`: what they say.
   `lab_nodes`: what kvctl asks of real nodes.
5. `journal`: what happened, and the sentence that tells it.
6. `state`: a run as data. `diagram`: a run as a sequence diagram.
"""
