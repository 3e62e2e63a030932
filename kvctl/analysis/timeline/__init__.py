"""Incidents: their causes, their detection, their cost and the recovery.

* `interventions`: the faults, actions, crashes and membership changes.
* `crash_times`: when the crashes happened, which kvctl notices only later.
* `failure_periods`: groups reports of failures into periods.
* `causes`: pairs each intervention with whatever ended it.
* `roster`: the members at an earlier time.
* `suspicions`, `hint_queues` and `transfers`: what keeps a cluster from having recovered.
* `signs`: the causes, the symptoms and the recovery on one time axis.
* `effects`: how long each cause affected requests, which is longer than it was in force.
* `incidents` and `phases`: divide the history into incidents, and an incident into phases.
* `incident_detection`, `incident_cost` and `incident_recovery`: the facts about one incident.
* `impact`: the cost and the outages of an incident and of its phases.
* `cause_text`: the names of causes and phases.
* `incident_summary`: the summary that `kvctl timeline` and the dashboard show.
* `timeline_rows`: the rows of `kvctl timeline` and of the dashboard's timeline page.
* `action_rows`: the rows about the interventions.
* `reaction_rows`: the rows about what the nodes detected and did.
* `lateness_rows`: the rows about late nodes and links.
* `fault_shapes`: the nodes that a fault's links involve, and the groups that they separate.
"""
