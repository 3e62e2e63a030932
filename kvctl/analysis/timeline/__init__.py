"""Incidents: the faults that were injected, and what they cost the clients.

* `interventions`: the faults, actions, crashes and membership changes.
* `crash_times`: when the crashes happened, which kvctl notices only later.
* `failure_periods`: groups reports of failures into periods.
* `incidents`: what each period cost the clients, as far as that is known.
* `timeline_rows`: the rows of `kvctl timeline` and of the dashboard's timeline page.
* `action_rows`: the rows about those interventions.
* `reaction_rows`: the rows about what the nodes detected and did.
* `lateness_rows`: the rows about late nodes and links.
* `fault_shapes`: the nodes that a fault's links involve, and the groups that they separate.
"""
