"""Who tells a play.

* `narrator`: on a terminal, or into a pipe.
* `on_dashboard`: below the picture of the cluster that it is played on.
* `on_lab`: below a run of the lab, in which the reader may take steps, too.
"""
