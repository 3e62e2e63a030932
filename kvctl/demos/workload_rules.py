"""Validation of the steps that start, sample and finish workloads, when a scenario is loaded."""

from kvctl.demos.output_selectors import compile_pattern
from kvctl.demos.step import Step
from kvctl.demos.step_rules import check_output_fields
from kvctl.demos.variables import check_name
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import ConfigError

_RESULT_FIELDS = ("exit", "check", "require", "let", "extract", "show", "check_json")


class WorkloadRules:
    """A validator that tracks which workloads are running. Pass it the steps in order."""

    def __init__(self) -> None:
        self._running: dict[str, Step] = {}
        """The step that started each workload."""

    def check(self, step: Step) -> None:
        """Raise `ConfigError` if the next step misuses a workload, and track it regardless."""
        try:
            self._check(step)
        finally:
            if step.background:
                self._running[step.background] = step
            self._running.pop(step.stop or step.wait, None)

    def _check(self, step: Step) -> None:
        command = step.arguments[0] if step.run else ""
        if step.ready and not (step.background and command == "exec"):
            raise ConfigError(
                "`ready` applies only to `kvctl exec` with `background`",
                hint="remove it; a background `bench` is ready once it is measuring",
            )
        if step.since:
            _check_since(step)
        if step.background:
            self._check_start(step, command)
        elif step.workload:
            self._check_use(step)

    def check_finished(self, step: Step) -> None:
        """After the last `check`, raise `ConfigError` if the step's workload is still running."""
        name = step.background
        if self._running.get(name) is step:
            raise ConfigError(
                f"no step finishes workload {name!r}",
                hint=f'add a later step with `stop = "{name}"` or `wait = "{name}"`',
            )

    def _check_start(self, step: Step, command: str) -> None:
        if command not in ("bench", "exec"):
            raise ConfigError(
                "`background` needs a `kvctl bench` or `kvctl exec` command",
                hint=Advice(
                    "run any other command as a program, as in {}", ("exec", "--", "kvctl", "watch")
                ),
            )
        if command == "bench" and "--compare" in step.arguments:
            raise ConfigError(
                "`bench --compare` cannot run in the background",
                hint="inject the fault first, and then run it as an ordinary step",
            )
        check_name(step.background, "workload")
        if step.background in self._running:
            raise ConfigError(
                f"workload {step.background!r} is already running", hint="choose another name"
            )
        compile_pattern(step.ready, "escape special characters with a backslash")
        hint = "move it to the step that stops the workload or waits for it"
        _reject(step, _RESULT_FIELDS, "with `background`", hint)
        _reject(step, ("within", "timed", "engine"), "with `background`")

    def _check_use(self, step: Step) -> None:
        if step.workload not in self._running:
            raise ConfigError(
                f"workload {step.workload!r} is not running at this step",
                hint=did_you_mean(step.workload, self._running)
                or "start it in an earlier step with `background`, or use `sleep` to pause",
            )
        arguments = self._running[step.workload].arguments
        _reject(step, ("input", "engine"), "without `run`")
        if arguments[0] == "bench":
            _reject(step, ("extract",), "with a background `bench`", "select its JSON fields")
        check_output_fields(step, arguments)
        if not step.sample:
            _reject(step, ("within",), "with `stop` or `wait`", "use `timeout` to limit the wait")
            return
        if arguments[0] != "bench":
            raise ConfigError(
                f"`sample` needs a `bench` workload, but {step.sample!r} is a program",
                hint="check a program's output with `stop` or `wait`",
            )
        _reject(step, ("exit",), "with `sample`")
        if step.within and not step.sleep:
            raise ConfigError(
                "`sample` with `within` also needs `sleep`",
                hint='set the length of each sample, as in `sleep = "1s"`',
            )


def check_cleanup_step(step: Step) -> None:
    """Raise `ConfigError` if a `[[finally]]` step has a field that cleanup would ignore."""
    fields: tuple[str, ...] = ("background", "ready", "sample", "since", "stop", "wait")
    _reject(step, fields, "in [[finally]]", "remove it; every workload is stopped before cleanup")
    _reject(step, ("sleep",), "in [[finally]]", Advice("wait for a condition with {}", ("wait",)))
    fields = ("check", "require", "within", "let", "save_context", "engine")
    _reject(step, fields, "in [[finally]]", "move it to a [[step]]; cleanup runs only with -c")


def _check_since(step: Step) -> None:
    if not step.sample:
        raise ConfigError("`since` applies only to `sample`", hint="remove it")
    if step.since not in ("step", "command"):
        raise ConfigError(
            f"unknown value {step.since!r} for `since`",
            hint="use `step` or `command`, or omit it to start at the previous sample",
        )
    if step.since == "step" and not step.sleep:
        raise ConfigError(
            '`since = "step"` also needs `sleep`',
            hint='set the length of the sample, as in `sleep = "1s"`',
        )


def _reject(step: Step, fields: tuple[str, ...], where: str, hint: Hint = "remove it") -> None:
    if found := step.fields_set(*fields):
        raise ConfigError(f"`{found[0]}` cannot be used {where}", hint=hint)
