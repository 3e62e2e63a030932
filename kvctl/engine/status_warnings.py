"""The name under which the view of a cluster refers to a problem."""

from kvctl.engine.problems import Problem

StatusWarning = Problem
