"""Incidents: the faults that were injected, and what they cost the clients.

* `interventions`: the faults and recoveries that were injected.
* `failure_periods`: groups reports of failures into periods.
* `incidents`: what each period cost the clients, as far as that is known.
"""
