"""The user manual, with a single source for the terminal, the repository and man pages.

The pages are `index.md` and the Markdown files in the directories `guides` and `reference`. Each
starts with a title and a one-line description. Tables between `generated` comments are generated
from the code.

* `pages`: reads pages and their sections, and turns links into `kvctl help` commands.
* `catalog`: looks up pages, sections, glossary terms, Python names and exit codes.
* `mechanisms`: finds the demo and the section for the name of a mechanism.
* `layout`: turns tables that do not fit the terminal into lists.
* `man`: converts pages to troff.

`kvctl.cli.commands.help` displays the pages.

A reader must be able to run a page's `$ ` lines in order. A test does so and compares the output
with the text below each line. Run `python -m tests.cluster.examples PAGE` to regenerate the tables
and example output.
"""
