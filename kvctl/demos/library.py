"""The course material: the scenarios in `scenarios/`, and the exercises in `exercises/`."""

from pathlib import Path

from kvctl.demos.scenario import Scenario, parse_scenario
from kvctl.manual.mechanisms import find_mechanism
from kvctl_node.advice import Advice
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

INTRODUCTION = "outage"
"""The demo to watch first."""
COURSE = (
    INTRODUCTION,
    *("grow", "replace", "capacity", "autoscale"),
    *("quorums", "latency", "strict-vs-sloppy"),
    *("clocks", "partition", "data-centers", "truncation"),
    *("handoff", "merkle", "deletes", "two-observers", "storage"),
    *("cart", "counting"),
    *("race", "fencing", "bad-hosts"),
)
"""The bundled scenarios that need no Java, in the order of the lessons in `kvctl help learn`."""
_FOLDER = Path(__file__).parent / "scenarios"
_EXERCISES = Path(__file__).parent / "exercises"


def scenario_names() -> list[str]:
    """Return the names of the demos: the introduction, and then the others alphabetically."""
    names = (file.stem for file in _FOLDER.glob("*.toml"))
    return sorted(names, key=lambda name: (name != INTRODUCTION, name))


def resolve_demo_name(name: str) -> str:
    """Return the demo that shows the mechanism called `name`, or else `name` itself.

    Raise `InvalidRequestError` for a mechanism that has no demo.
    """
    mechanism = None if name in scenario_names() else find_mechanism(name)
    if mechanism is None:
        return name
    if not mechanism.demo:
        raise InvalidRequestError(
            f"there is no demo of {name!r}",
            hint=Advice("run {} for a guide", ("help", mechanism.topic)),
        )
    return mechanism.demo


def load_bundled_scenario(name: str) -> Scenario:
    """Load a bundled scenario. Raise `InvalidRequestError` if the name is unknown."""
    return parse_scenario(scenario_text(name), source=name, name=name)


def scenario_text(name: str) -> str:
    """Return a bundled scenario's source. Raise `InvalidRequestError` if the name is unknown."""
    names = scenario_names()
    if name not in names:
        hint = did_you_mean(name, names) or f"choose one of: {', '.join(names)}"
        raise InvalidRequestError(f"unknown demo {name!r}", hint=hint)
    return (_FOLDER / f"{name}.toml").read_text(encoding="utf-8")


def write_exercises(folder: Path) -> dict[str, bool]:
    """Copy the starters and their tests to `folder`, without replacing any existing file.

    Return whether each file was written, by name. Raise `OSError` if writing fails.
    """
    folder.mkdir(parents=True, exist_ok=True)
    written = {}
    for source in sorted(_EXERCISES.glob("*.py")):
        try:
            with (folder / source.name).open("xb") as file:
                file.write(source.read_bytes())
            written[source.name] = True
        except FileExistsError:
            written[source.name] = False
    return written
