"""Guided demos: the scenario file format and the code that runs scenarios.

A scenario is a TOML file with narration, kvctl commands, and assertions about their output.
`kvctl demo NAME` runs a bundled scenario from `scenarios/`, and `kvctl run FILE` runs any other.

    scenario             the file format and its validation
    assertions           checks on a command's output
    selectors            the path syntax that selects a value from the output
    variables            `$name` substitution
    library              the bundled scenarios
    fixture              the cluster that a scenario runs on, temporary or existing
    executor             runs a kvctl command line and captures its output
    lab_backend          runs the commands in `kvctl.lab` instead of on real nodes
    runner               executes the steps and reaches a verdict
    rendering            formats a command's output for the transcript
    console_reporter     prints the transcript
    dashboard_reporter   shows the transcript on the dashboard
    lab_reporter         shows the transcript in the lab
    play                 entry points that combine a fixture, a runner and a reporter
"""
