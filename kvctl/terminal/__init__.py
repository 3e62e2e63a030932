"""What a command prints: results (`output`), everything else (`streams`), and how far it is
(`progress`).

`drawn` draws tables, bars and pages with rich, and is loaded when something is drawn. `screen`
refuses the dashboard where there is no terminal.
"""
