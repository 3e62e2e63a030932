"""The manual.

The manual: one text for the terminal, for a repository's page and for man pages.

* `topics/*/*.md`: the pages, in a folder for each thing that a reader wants. A page answers the
  question in its first line, and the answer comes first. Tables between two comments are made from
  the code.
* `manual`: finds a topic, or a word.
* `schemas`: JSON Schemas of all JSON output, and `kvctl schema`.
* `help`: the command, and the same text as troff, for `man`.

A reader can type each line that begins with `$ `, in their order. A test does, and compares what is
printed with what stands below. `python -m tests.cluster.examples PAGE` writes tables and outputs
anew.
"""
