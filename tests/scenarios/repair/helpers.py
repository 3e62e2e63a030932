"""Steps that scenarios share: commands, nodes away, disks damaged or wiped, messages lost."""

from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object, put_version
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


def outsider_of(cluster, key):
    """A node that is no owner of the key."""
    return next(name for name in cluster.hosts if name not in cluster.copies(key))


def store(cluster, name, key, content):
    """Put an object on one node's disk, past the network."""
    cluster.node(name).parts.replica.apply(*place_of(cluster, key), content, b"")


def damage(cluster, name, *keys):
    for key in keys:
        cluster.hosts[name].storage.corrupt(*place_of(cluster, key))


def everywhere(cluster, key):
    """Every disk's copy of a key, stand-ins included."""
    return [host.storage.get(*place_of(cluster, key)) for host in cluster.hosts.values()]


def events(cluster, kind):
    """What all nodes told of this kind, in order."""
    return [fields for _, what, fields in cluster.events if what == kind]


def hints(cluster):
    """How many all running nodes keep."""
    return sum(cluster.node(name).parts.handoff.count for name in cluster.running())


def agree_on(cluster, *keys):
    """Whether all owners hold the same of each key."""
    return all(len(set(cluster.copies(key).values())) == 1 for key in keys)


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


def restart(cluster, name):
    cluster.kill(name)
    cluster.start(name)


def cut_off(cluster, *names):
    """These nodes and the rest cannot reach each other, and have noticed it."""
    cluster.isolate(names)
    cluster.run_for(6)


def put_back_an_earlier_life(cluster, name):
    """A node is down, with the disk of three restarts ago. Only its peers know of these."""
    host = cluster.hosts[name]
    backup = host.storage.image()
    for _ in range(3):
        restart(cluster, name)
        cluster.run_for(1)
    cluster.kill(name)
    cluster.restore(name, backup)
    host.known_generation = host.known_actor_epoch = 0


def say(cluster, sender, receiver, *messages):
    """These messages arrive, as if the sender had just sent them."""
    cluster.network.send(sender, receiver, cluster.node(sender).ring_epoch, list(messages), b"")
    cluster.run_for(1)


def losing(receiver, *kinds):
    """A tap that loses messages of these kinds to one node."""
    return lambda _, to, message: not (to == receiver and isinstance(message, kinds))


def watch(cluster, *kinds):
    """Every message of these kinds from now on: (sender, receiver, message). None is lost."""
    seen = []

    def note(sender, receiver, message):
        if isinstance(message, kinds):
            seen.append((sender, receiver, message))
        return True

    cluster.tap = note
    return seen
