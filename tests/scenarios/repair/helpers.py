"""Shared scenario steps: admin commands, outages, disk corruption and message loss."""

from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object, put_version
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin
from tests.support.simulated_disks import primary_records

MANUAL_REPAIR_ONLY = RepairConfig(compare_interval_ms=0, keys_per_s=1_000_000)


def send_admin(cluster, via, command, **arguments):
    """Send an admin command and return the reply, which may be a failure."""
    number = 5_000_000 + len(cluster.replies)
    cluster.send(via, ClientAdmin(number, command, arguments))
    return cluster.await_reply(number)


def admin(cluster, via, command, **arguments):
    reply = send_admin(cluster, via, command, **arguments)
    assert isinstance(reply, AdminDone), reply
    return reply.result


def await_exchange(cluster, via, session, seconds=120.0):
    """Wait for an anti-entropy exchange to finish and return its status row."""

    def row():
        return admin(cluster, via, "repair_status", sessions=[session])["pairs"][0]

    assert cluster.run_until(lambda: row()["finished"], seconds), row()
    return row()


def compare(cluster, a, b, **arguments):
    return await_exchange(cluster, a, admin(cluster, a, "merkle", peer=b, **arguments)["session"])


def repair(cluster, a, b):
    return await_exchange(cluster, a, admin(cluster, a, "repair", peers=[b])["sessions"][b])


def position_of(cluster, key):
    encoded = key.encode() if isinstance(key, str) else key
    return cluster.ring.partition_of(encoded), encoded


def non_replica_for(cluster, key):
    """Return a node that is not a replica of the key."""
    return next(name for name in cluster.hosts if name not in primary_records(cluster, key))


def store(cluster, name, key, content):
    """Store an object directly on one node, bypassing the network."""
    cluster.node(name).parts.replica.apply(*position_of(cluster, key), content, b"")


def corrupt_keys(cluster, name, *keys):
    for key in keys:
        cluster.hosts[name].storage.corrupt(*position_of(cluster, key))


def records_on_all_nodes(cluster, key):
    """Return every node's record of the key, including those of fallback nodes."""
    return [host.storage.get(*position_of(cluster, key)) for host in cluster.hosts.values()]


def events(cluster, kind):
    """Return the fields of all events of this kind, in order."""
    return [fields for _, event_kind, fields in cluster.events if event_kind == kind]


def hint_count(cluster):
    """Return the total number of hints on all running nodes."""
    return sum(cluster.node(name).parts.handoff.count for name in cluster.running())


def replicas_agree(cluster, *keys):
    """Return True if all replicas have the same record of each key."""
    return all(len(set(primary_records(cluster, key).values())) == 1 for key in keys)


def version(value, actor="n1#1", seen=EMPTY_CONTEXT):
    stored, _ = put_version(EMPTY_OBJECT, value, actor=actor, seen=seen, stamp_ms=1_700_000_000_000)
    return encode_object(stored)


def fill(cluster, count):
    """Store `count` identical keys directly on each of their replicas."""
    for number in range(count):
        key = b"key%06d" % number
        for name in primary_records(cluster, key.decode()):
            store(cluster, name, key, version(b"v%06d" % number * 10))
    for host in cluster.hosts.values():
        host.storage.commit()


def wipe(cluster, name):
    """Restart the node with an empty disk."""
    cluster.kill(name)
    cluster.wipe(name)
    cluster.start(name)


def restart(cluster, name):
    cluster.kill(name)
    cluster.start(name)


def cut_off(cluster, *names):
    """Partition these nodes from the rest and wait until both sides have detected it."""
    cluster.isolate(names)
    cluster.run_for(6)


def restore_earlier_generation(cluster, name):
    """Stop the node and restore its disk to the state of three restarts ago.

    Only the node's peers then remember its later generations.
    """
    host = cluster.hosts[name]
    backup = host.storage.image()
    for _ in range(3):
        restart(cluster, name)
        cluster.run_for(1)
    cluster.kill(name)
    cluster.restore(name, backup)
    host.known_generation = host.known_actor_epoch = 0


def inject(cluster, sender, receiver, *messages):
    """Deliver the messages as if `sender` had sent them, then run for one second."""
    cluster.network.send(sender, receiver, cluster.node(sender).ring_epoch, list(messages), b"")
    cluster.run_for(1)


def drop_tap(receiver, *kinds):
    """Return a tap that drops messages of these types to one node."""
    return lambda _, to, message: not (to == receiver and isinstance(message, kinds))


def watch(cluster, *kinds):
    """Return a list that collects (sender, receiver, message) for messages of these types.

    This replaces the cluster's tap with one that drops nothing.
    """
    seen = []

    def record(sender, receiver, message):
        if isinstance(message, kinds):
            seen.append((sender, receiver, message))
        return True

    cluster.tap = record
    return seen
