"""The scenario file format, and validation that reports errors by step and line.

    title = "Both sides of a network partition accept writes"
    summary = "one line for the list of demos"
    keys = ["cart"]                      # $cart expands to an unused key

    [cluster]                            # the required cluster; all fields are optional
    nodes = 5
    mode = "sloppy"

    [[step]]
    say = "Find the key's replicas."
    run = "kvctl where $cart"
    check_json = true                    # show the table, but select from the JSON fields
    let = { a = "primaries[0]" }         # sets $a to the first primary replica

    [[step]]
    run = "kvctl faults"
    check_json = true
    within = "10s"                       # retry until the checks pass, for up to 10 seconds
    require = [{ claim = "messages were lost", value = "sum(faults[*].hits)", at_least = 1 }]

See `assertions` for `check` and `require`, and `output_selectors` for `value`. `exit` asserts the
exit code; without it, a nonzero code makes the scenario undecided. `[[finally]]` steps undo changes
to an existing cluster.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

import msgspec

from kvctl.demos.command_rules import check_command_line
from kvctl.demos.lenient_decoding import LenientDecoder, lower_first
from kvctl.demos.mistakes import Mistakes, Place
from kvctl.demos.step import Step
from kvctl.demos.step_rules import check_variables, validate_step
from kvctl.demos.variables import Variables, check_name
from kvctl.demos.workload_rules import WorkloadRules, check_cleanup_step
from kvctl.engine.node_selectors import nodes_by_dc
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.schemas.demos import Mistake
from kvctl.text.escaping import escape_unprintable
from kvctl_node.config import ClusterConfig, LimitsConfig, RepairConfig, StorageConfig, TimingConfig
from kvctl_node.config.loader import load_config
from kvctl_node.config.parsing import (
    DECODE_ERRORS,
    describe_decode_error,
    normalize_text,
    read_toml,
)
from kvctl_node.errors import ConfigError

STEPS_MAX = 200
SCENARIO_BYTES_MAX = 1024 * 1024
DIRECTORY = "scenario_dir"
"""The predefined variable that holds the directory of the scenario file."""
_SECTIONS = ("storage", "limits", "timing", "repair")

_SYNONYMS = {**dict.fromkeys(("name", "title", "summary"), ("say", "claim")), "directory": ()}
"""The top-level fields that describe a step or a check when they appear in one."""


class ScenarioError(ConfigError):
    """A scenario file cannot be read, or contains an error."""


class ScenarioCluster(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The cluster that the scenario needs. See `kvctl help settings` for the subsections."""

    nodes: int = 5
    """Number of nodes (default: 5)."""
    replicas: int = 3
    """Replication factor N (default: 3)."""
    r: int = 2
    """Read quorum (default: 2)."""
    w: int = 2
    """Write quorum (default: 2)."""
    mode: str = "sloppy"
    """Quorum mode: `sloppy` (the default) or `strict`."""
    dc: dict[str, int] = {}
    """Number of nodes in each data center. Overrides `nodes`, `replicas`, `r` and `w`."""
    partitions: int = 1024
    """Number of token ranges in the ring (default: 1024)."""
    linearizable: list[str] = []
    """Prefixes of the linearizable keys. An empty prefix matches every key."""
    zone: dict[str, str] = {}
    """Zone of each node, by node name."""
    capacity: dict[str, float] = {}
    """Relative capacity of each node, by node name."""
    storage: StorageConfig = StorageConfig()
    """Storage engine settings."""
    limits: LimitsConfig = LimitsConfig()
    """Size and rate limits."""
    timing: TimingConfig = TimingConfig()
    """Timeouts and intervals."""
    repair: RepairConfig = RepairConfig()
    """Anti-entropy repair and tombstone GC settings."""
    config: str = ""
    """Configuration file to use instead of the other fields, relative to the scenario file."""

    @classmethod
    def from_file(cls, path: Path) -> ScenarioCluster:
        """Describe the cluster in a configuration file, or raise `ConfigError`."""
        config = load_config(path)
        return cls(
            nodes=len(config.nodes),
            replicas=config.quorum.n,
            r=config.quorum.r,
            w=config.quorum.w,
            mode=config.quorum.mode,
            dc={dc: len(names) for dc, names in nodes_by_dc(config).items()},
            partitions=config.partitions,
            linearizable=list(config.linearizable),
            config=str(path.absolute()),
            **{name: getattr(config, name) for name in _SECTIONS},
        )

    def to_config(self) -> ClusterConfig:
        """Return the configuration for a temporary cluster, or raise `ConfigError`."""
        options = msgspec.structs.asdict(self)
        if path := options.pop("config"):
            # A temporary cluster has its own name.
            file = msgspec.structs.replace(load_config(Path(path)), name="")
            return new_config("", UpOptions(config=file))[0]
        sections = {name: options.pop(name) for name in _SECTIONS}
        if self.dc:  # The data centers determine the node count and the quorums.
            options.update(nodes=None, replicas=None, r=None, w=None)
        config, _ = new_config("", UpOptions(**options))
        config = msgspec.structs.replace(config, **sections)
        config.validate()
        return config


class Question(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A review question and its answer, shown after the conclusion."""

    ask: str
    answer: str


class Scenario(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A scenario requires only `title` and `step`."""

    title: str
    """Heading printed at the start of the run."""
    steps: list[Step] = msgspec.field(name="step")
    """Steps to run, in order (at most 200)."""
    summary: str = ""
    """One-line description for the list of demos."""
    question: str = ""
    """Question that the scenario answers, printed below the title."""
    conclusion: str = ""
    """Text printed at the end if all checks pass."""
    quiz: list[Question] = []
    """Review questions printed after the conclusion, each with `ask` and `answer`."""
    keys: list[str] = []
    """Variables that expand to unused keys. On an existing cluster, each gets a random suffix."""
    own_cluster_only: bool = False
    """Whether to reject `-c`. Set this if the scenario destroys data or needs a fresh cluster."""
    cluster: ScenarioCluster = ScenarioCluster()
    """Cluster size and settings."""
    finally_: list[Step] = msgspec.field(name="finally", default_factory=list)
    """Cleanup steps for `-c`, which run even after a failure or signal. A command that already
    passed is skipped, unless it is `exec`, clears faults or restores settings."""
    name: str = ""
    """Set by kvctl to the file name without its extension."""
    directory: str = ""
    """Set by kvctl to the absolute path of the file's directory, which is `$scenario_dir`."""

    @property
    def other_engines(self) -> list[str]:
        """The engines that need a cluster in addition to the main one."""
        return sorted({step.engine for step in (*self.steps, *self.finally_) if step.engine})

    def constants(self) -> Variables:
        """Return the variables that are known before the run, and that no step changes."""
        constants = Variables({DIRECTORY: self.directory} | {key: key for key in self.keys})
        for name in (name for step in self.steps for name in step.selectors):
            constants.pop(name, None)
        return constants

    def narrated_from(self, first_step: int) -> Scenario:
        """Return the scenario without narration or slow motion before step `first_step`."""
        earlier, later = self.steps[: first_step - 1], self.steps[first_step - 1 :]
        silent = [msgspec.structs.replace(step, say="", slow_motion=False) for step in earlier]
        return msgspec.structs.replace(self, steps=[*silent, *later])


def parse_scenario(text: str, *, source: str, name: str = "", folder: Path = Path()) -> Scenario:
    """Decode and validate a scenario. Raise `ScenarioError`, naming `source`, if it is invalid.

    `folder` is the value of `$scenario_dir`, and a configuration file is relative to it. The
    commands' arguments are not checked, because that imports each command.
    """
    mistakes = Mistakes(text)
    scenario = _parse(text, name or source, folder, mistakes)
    _raise_first(mistakes.in_order(), source)
    return scenario


def load_scenario(path: Path, *, runs_cleanup: bool = False) -> Scenario:
    """Load a scenario file. Raise `ScenarioError` if it is unreadable or invalid.

    Set `runs_cleanup` if the `[[finally]]` steps will run.
    """
    scenario, mistakes = check_scenario_file(path, runs_cleanup=runs_cleanup)
    _raise_first(mistakes.in_order(), str(path))
    return scenario


def check_scenario_file(path: Path, *, runs_cleanup: bool) -> tuple[Scenario, Mistakes]:
    """Return a file's scenario, which can run only if it has no mistakes, and those mistakes.

    Raise `ScenarioError` if the file is unreadable.
    """
    text = _read_text(path)
    mistakes = Mistakes(text)
    scenario = _parse(text, escape_unprintable(path.stem), path.parent, mistakes)
    constants = scenario.constants()
    for place, step in _steps(scenario):
        if step.run and not mistakes.has(*place, "run") and not mistakes.has(*place, "engine"):
            with mistakes.at(*place, "run"):
                check_command_line(step, constants, will_run=place[0] == "step" or runs_cleanup)
    return scenario, mistakes


def _raise_first(mistakes: list[Mistake], source: str) -> None:
    if mistakes:
        first, *others = mistakes
        more = f" (and {len(others)} more; pass --check to list them)" if others else ""
        raise ScenarioError(first.describe(source) + more, hint=first.hint)


def _read_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(SCENARIO_BYTES_MAX + 1)
    except OSError as error:
        raise ScenarioError(f"cannot read {path}: {error.strerror}") from error
    if len(data) > SCENARIO_BYTES_MAX:
        raise ScenarioError(f"scenario file {path} is larger than {SCENARIO_BYTES_MAX} bytes")
    try:
        return normalize_text(data).decode("utf-8")
    except DECODE_ERRORS as error:
        raise ScenarioError(
            f"invalid scenario file {path}: {describe_decode_error(error, data)}"
        ) from error


def _parse(text: str, name: str, folder: Path, mistakes: Mistakes) -> Scenario:
    """Return as much of a scenario as is usable, and record its mistakes."""
    try:
        document = read_toml(text.encode(), dict)
    except DECODE_ERRORS as error:
        mistakes.add((), ConfigError(lower_first(describe_decode_error(error, text.encode()))))
        return Scenario("", [])
    scenario = LenientDecoder(Scenario, mistakes, _SYNONYMS).decode(document)
    scenario = msgspec.structs.replace(scenario, name=name, directory=str(folder.absolute()))
    with mistakes.at():
        if not scenario.steps:
            raise ConfigError("the scenario has no steps", hint="add a [[step]] section")
    for key in scenario.keys:
        with mistakes.at("keys"):
            check_name(key, "key")
    with mistakes.at("cluster"):
        cluster = _resolve_cluster(scenario.cluster, document.get("cluster", {}), folder)
        scenario = msgspec.structs.replace(scenario, cluster=cluster)
    if (count := max(len(scenario.steps), len(scenario.finally_))) > STEPS_MAX:
        mistakes.add((), ConfigError(f"too many steps ({count}); the limit is {STEPS_MAX}"))
        return Scenario("", [])
    _validate_steps(scenario, mistakes)
    return scenario


def _validate_steps(scenario: Scenario, mistakes: Mistakes) -> None:
    known = {DIRECTORY, *scenario.keys}
    workloads = WorkloadRules()
    for place, step in _steps(scenario):
        validate_step(step, known, mistakes, place)
        with mistakes.at(*place):
            (workloads.check if place[0] == "step" else check_cleanup_step)(step)
    for place, step in _steps(scenario):
        with mistakes.at(*place, "background"):
            workloads.check_finished(step)
    check_variables([scenario.conclusion], known, partial(mistakes.at, "conclusion"))


def _steps(scenario: Scenario) -> Iterator[tuple[Place, Step]]:
    for section, steps in (("step", scenario.steps), ("finally", scenario.finally_)):
        for index, step in enumerate(steps):
            yield (section, index), step


def _resolve_cluster(
    cluster: ScenarioCluster, fields: Iterable[str], folder: Path
) -> ScenarioCluster:
    """Return the cluster that `[cluster]` describes with `fields`, or raise `ConfigError`."""
    if "\0" in cluster.config:
        raise ConfigError("`cluster.config` must not contain a null character")
    if cluster.config:
        if other := next((field for field in fields if field != "config"), None):
            raise ConfigError(
                f"`cluster.{other}` cannot be combined with `cluster.config`",
                hint="move the setting to the configuration file",
            )
        cluster = ScenarioCluster.from_file(folder / cluster.config)
    cluster.to_config()
    return cluster
