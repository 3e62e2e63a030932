"""Text that people read: stored data made safe to show, and commands shown in hints. And text that
people and their tools wrote.

* `escaping`: makes any text safe for a terminal, and any command safe to paste.
* `prose`: sentences and commands on a narrow terminal, which break between words.
* `cells`: cuts and wraps text by terminal cells, since some characters are two cells wide.
* `command_lines`: commands shown in hints, which work when pasted. `shell_words`: how a shell reads
  them.
* `node_names`: their natural order, and many of them in a few words. `name_lists`: `n1,n2`.
* `durations`: `200ms`, `5s`, `1h30m`. `counts`: `1 key`, `2 keys`.
* `rotated_lines`: reads a log that is being rotated.
* `json_texts`: the objects of a stream of JSON, however it is laid out.
* `problem_summary`: groups the problems in an input file by cause.
* `manual_pages`: the pages of the manual, and parts of them.
"""
