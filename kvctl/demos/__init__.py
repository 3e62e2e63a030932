"""Guided demos: the scenario file format and the code that runs scenarios.

A scenario is a TOML file with narration, kvctl commands, and assertions about their output.
`kvctl demo NAME` runs a bundled scenario from `scenarios/`, and `kvctl run FILE` runs any other.

* `cli`: those two commands.
* `scenario`: the file format and its validation.
* `step`: the fields of one step.
* `step_rules`: validation of those fields.
* `command_rules`: validation of a step's command line by the command's own parser and rules.
* `mistakes`: collects the mistakes in a file, and finds their lines.
* `lenient_decoding`: decodes a file in spite of its wrong fields.
* `workload_rules`: validation of the steps that start, sample and finish workloads.
* `step_commands`: whether a command injects a fault, runs a program or never exits.
* `shell_syntax`: finds shell operators, which have no effect in a step.
* `library`: the bundled scenarios, and the course's programming exercises in `exercises/`.
* `assertions`: checks on a command's output.
* `exit_codes`: the check of a command's exit code.
* `bench_checks`: when a check on the output of `bench` proves nothing.
* `bench_sample`: a sample of a running `bench`, and how its waiting requests could change it.
* `step_checks`: evaluates all the checks of one step.
* `comparisons`: how a check compares two values.
* `output_selectors`: the path syntax that selects a value from the output.
* `variables`: `$name` substitution.
* `cluster_fixture`: the cluster that a scenario runs on, temporary or existing.
* `command_executor`: runs a kvctl command line and captures its output.
* `child_process`: runs a subprocess within limits, and stops everything that it started.
* `pipelines`: finds the processes that read another one's output.
* `recorded_main`: the entry point of a command that runs in a subprocess.
* `workload`: runs `bench` or a program in the background.
* `runner`: executes the steps and reaches a verdict.
* `transcript`: formats a command's output for display.
* `console_reporter` and `dashboard_reporter`: show the transcript on the console and the dashboard.
* `dashboard_views`: what the dashboard shows for each step.
* `play`: entry points that combine a fixture, a runner and a reporter.
"""
