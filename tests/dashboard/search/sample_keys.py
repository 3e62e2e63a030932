"""A key of every kind that a screen can show, and the writes that create them."""

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.client import KeyValueClient
from kvctl.extensions.lab.steps.in_flight import quote_arg
from tests.dashboard.pages import hostile_text

LINEARIZABLE_PREFIX = "lock:"
MARKUP = "user[email=a@b.c]"


class SampleKey(NamedTuple):
    """A key, and what is stored in it."""

    name: str
    """The sample's name in test IDs."""
    key: str
    values: tuple[bytes, ...] = ()
    """The plain values, which become siblings, or the elements of a set."""
    kind: str = "value"

    @property
    def is_text(self) -> bool:
        """Whether the lab can write the sample."""
        return all(value.decode(errors="ignore").encode() == value for value in self.values)


SAMPLES = (
    SampleKey("absent", "nosuch"),
    SampleKey("plain", "cart", (b"milk",)),
    SampleKey("deleted", "gone", (b"milk",), "deleted"),
    SampleKey("expired", "session", (b"token",), "expired"),
    SampleKey("conflicting", "color", (b"red", b"blue")),
    SampleKey("many-siblings", "votes", tuple(b"vote %d" % number for number in range(7))),
    SampleKey("counter", "visits", kind="counter"),
    SampleKey("set", "tags", (b"red", b"[/]", b"a\nb"), "set"),
    SampleKey("linearizable", f"{LINEARIZABLE_PREFIX}a", (b"ann",)),
    SampleKey("binary", "blob", (b"\xff\x00\x1b[2J", bytes(range(256)))),
    SampleKey("empty", "blank", (b"",)),
    SampleKey("long", "k" * 1024, (b"x" * 3000, b"word " * 600)),
    SampleKey("spaces", " a ", (b" ", b"\n")),
    SampleKey("markup", MARKUP, (b"[/b]", b"[@click=app.quit]x")),
    *(
        SampleKey(f"hostile{number}", key, (key.encode(), b"other"))
        for number, key in enumerate(hostile_text.KEYS)
    ),
)
SAMPLES_BY_NAME = {sample.name: sample for sample in SAMPLES}


def lab_steps(sample: SampleKey) -> Iterator[str]:
    """Yield the lab steps that write a sample."""
    key, values = quote_arg(sample.key), [quote_arg(value.decode()) for value in sample.values]
    if sample.kind == "counter":
        writes = [f"incr --by 3 -- {key}"]
    elif sample.kind == "set":
        writes = [f"set add {key} {' '.join(values)}"]
    elif sample.kind == "expired":
        writes = [f"put {key} {values[0]} --ttl 100ms", "time 200ms"]
    else:
        option = "--blind " * (len(values) > 1)
        writes = [f"put {option}-- {key} {value}" for value in values]
    if sample.kind == "deleted":
        writes.append(f"del {key}")
    for write in writes:
        yield from (write, "settle")


def write_sample(client: KeyValueClient, sample: SampleKey) -> None:
    """Write a sample to a real cluster."""
    if sample.kind == "counter":
        client.increment(sample.key, 3)
    elif sample.kind == "set":
        client.set_add(sample.key, *sample.values)
    elif sample.kind == "expired":
        client.put(sample.key, sample.values[0], ttl_s=1)
    else:
        for value in sample.values:
            client.put(sample.key, value, blind=len(sample.values) > 1)
    if sample.kind == "deleted":
        client.delete(sample.key)
