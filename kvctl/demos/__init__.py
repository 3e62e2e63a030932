"""Guided demonstrations: scenario files, and what plays them.

A scenario is a readable TOML file with explanations, kvctl commands, and claims about their output.
`kvctl demo NAME` plays one from `scenarios/`, `kvctl run FILE` plays any other file.

    scenario.py    the file: its model, and every complaint about it, with step and line
    claims/        what it says of a command's output, and whether that holds
    rendering.py   a command and its output, as they are shown
    command.py     running a kvctl command line inside this process
    stage.py       the cluster it is played on: one of its own, or one that is there
    runner.py      the play: step by step, up to a verdict
    in_lab.py      the play without processes, in a run of `kvctl.lab`
    telling/       telling it: on a terminal, or beside the picture of the cluster
    library.py     the scenarios that are shipped
    performance.py all of it together
    commands.py    `kvctl demo` and `kvctl run`
"""
