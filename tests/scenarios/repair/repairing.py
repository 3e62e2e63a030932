"""Steps that scenarios of repair share: commands, disks damaged or wiped, messages lost."""

from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.siblings import EMPTY_OBJECT, encode_object, put_version
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin

BY_COMMAND_ONLY = RepairConfig(compare_interval_ms=0, keys_per_s=1_000_000)


def ask(cluster, via, command, **arguments):
    """The answer to an operator's command, whatever it is."""
    number = 5_000_000 + len(cluster.replies)
    cluster.send(via, ClientAdmin(number, command, arguments))
    return cluster.answer(number)


def admin(cluster, via, command, **arguments):
    reply = ask(cluster, via, command, **arguments)
    assert isinstance(reply, AdminDone), reply
    return reply.result


def finished_row(cluster, via, session, seconds=120.0):
    """Wait for a comparison and return what it came to."""

    def row():
        return admin(cluster, via, "repair_status", sessions=[session])["pairs"][0]

    assert cluster.run_until(lambda: row()["finished"], seconds), row()
    return row()


def compare(cluster, a, b, **arguments):
    return finished_row(cluster, a, admin(cluster, a, "merkle", peer=b, **arguments)["session"])


def repair(cluster, a, b):
    return finished_row(cluster, a, admin(cluster, a, "repair", peers=[b])["sessions"][b])


def place_of(cluster, key):
    encoded = key.encode() if isinstance(key, str) else key
    return cluster.ring.partition_of(encoded), encoded


def store(cluster, name, key, content):
    """Put an object on one node's disk, past the network."""
    cluster.node(name).parts.replica.apply(*place_of(cluster, key), content, b"", b"")


def damage(cluster, name, *keys):
    for key in keys:
        cluster.hosts[name].storage.corrupt(*place_of(cluster, key))


def everywhere(cluster, key):
    """Every disk's copy of a key, stand-ins included."""
    return [host.storage.get(*place_of(cluster, key)) for host in cluster.hosts.values()]


def events(cluster, kind):
    """What all nodes told of this kind, in order."""
    return [fields for _, what, fields in cluster.events if what == kind]


def version(value, actor="n1#1"):
    stored, _ = put_version(
        EMPTY_OBJECT, value, actor=actor, seen=EMPTY_CONTEXT, stamp_ms=1_700_000_000_000
    )
    return encode_object(stored)


def fill(cluster, count):
    """The same keys on every owner's disk."""
    for number in range(count):
        key = b"key%06d" % number
        for name in cluster.copies(key.decode()):
            store(cluster, name, key, version(b"v%06d" % number * 10))
    for host in cluster.hosts.values():
        host.storage.commit()


def wipe(cluster, name):
    """An empty disk under the old name."""
    cluster.kill(name)
    cluster.wipe(name)
    cluster.start(name)


def say(cluster, sender, receiver, *messages):
    """These messages arrive, as if the sender had just sent them."""
    cluster.network.send(sender, receiver, cluster.node(sender).ring_epoch, list(messages), b"")
    cluster.run_for(1)


def losing(receiver, *kinds):
    """A tap that loses messages of these kinds to one node."""
    return lambda _, to, message: not (to == receiver and isinstance(message, kinds))


def watch(cluster, *kinds):
    seen = []
    cluster.tap = lambda sender, receiver, message: (
        seen.append((sender, receiver, message)) or True if isinstance(message, kinds) else True
    )
    return seen
