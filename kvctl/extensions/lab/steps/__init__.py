"""The lab's step language, and the simulated cluster that executes it.

The clock is stopped between steps, which come from the user or from a script. Suggested reading
order:

1. `session`: a run, defined by its settings and steps, with undo and redo. `script`: the file
   format of a run.
2. `grammar`: the table of steps. `args`: argument parsing. `handlers`: argument validation and
   calls into the cluster. `request_handlers`: the same for client requests.
   `settings`: the `cluster` line of a script.
3. `stepped_cluster`: the effect of each step. `traced_cluster`: holds messages in flight and
   records events.
4. `in_flight`: in-flight messages and their selectors. `message_labels`: descriptions of messages.
   `record_text`: descriptions of records, requests and replies.
   `admin_client`: admin queries to simulated nodes.
5. `event_log`: the event log and its text form.
6. `state_document`: a run as a JSON document. `mermaid_export`: a run as a sequence diagram.
"""
