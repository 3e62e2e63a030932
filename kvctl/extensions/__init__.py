"""The features that build on kvctl's core. None of the four main uses needs them.

An extension may import the extensions that are listed above it, and the core up to the package that
it builds on. `.github/CONTRIBUTING.md` lists the core's packages in order.

    Package            Builds on  Contents
    check              schemas    Consistency checkers for recorded histories
    gateways           cluster    The Redis and HTTP servers; their settings are in the core
    autoscaler         cluster    The autoscaling daemon
    targets            cluster    Drivers for other stores, behind `--target`
    check_runner       bench      The workloads, nemesis and reports behind `kvctl check`
    simulated_cluster  analysis   The deterministic cluster simulator
    simulate           analysis   `kvctl.simulate`, which tests your code under simulated faults
    cassandra          analysis   The Apache Cassandra engine
    pytest_plugin      cli        The pytest fixtures
    lab                dashboard  `kvctl lab`, the step-by-step simulator

Each extension owns the glue that connects it to the commands and demos: `check_runner.cli`,
`targets.load`, `targets.load_preview`, `lab.cli` and `lab.demos`. Glue may import any of the core,
and the rest of an extension never imports it.
"""
