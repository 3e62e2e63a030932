"""What to suggest for the commands of other tools, and for mistakes that `guesses` cannot explain.

The `coming-from` manual page is generated from `TOOLS`. (`registry.ALIASES` has the few foreign
names that kvctl does accept.)
"""

from typing import NamedTuple


class Equivalent(NamedTuple):
    """The suggestion for one or more inputs that kvctl rejects."""

    inputs: list[str]
    """What the user typed. `...` stands for an extra argument, `-...` for a value that starts with
    a dash, `NODE` for a node's name, and `name=` for a setting."""
    hint: str
    """Either one code span, which is shown as "did you mean ...?", or the complete hint."""
    note: str = ""
    """A remark that only the manual shows."""


_NODETOOL = (
    Equivalent(["info", "describecluster"], "`status`", "Shows every node."),
    Equivalent(["describering"], "`ring`", "The ring has a fixed number of token ranges."),
    Equivalent(
        ["getendpoints"],
        "`where`",
        "Takes a key, with no keyspace or table. Also lists the fallback nodes.",
    ),
    Equivalent(
        ["gossipinfo", "failuredetector"], "`gossip`", "Shows each node's view of its peers."
    ),
    Equivalent(["drain", "stopdaemon"], "`stop`", "Shuts the node down gracefully."),
    Equivalent(["decommission"], "`node rm`", "Streams the node's data to the remaining nodes."),
    Equivalent(["removenode"], "`node rm --lost`", "Force-removes a node whose disk is lost."),
    Equivalent(["netstats"], "`node changes`", "Shows the membership change in progress."),
    Equivalent(["rebuild"], "`repair --dc DC`", "Copies missing data to a data center."),
    Equivalent(["statushandoff", "listpendinghints"], "`hints`", "Lists the pending hints."),
    Equivalent(
        ["pausehandoff", "disablehandoff"],
        "`hints hold`",
        "Pauses delivery; hints are still stored.",
    ),
    Equivalent(["resumehandoff", "enablehandoff"], "`hints release`", "Resumes delivery."),
    Equivalent(
        ["tpstats", "tablestats", "cfstats"],
        "`metrics`",
        "Prints metrics in the OpenMetrics text format.",
    ),
    Equivalent(["getsstables"], "`inspect KEY`", "Shows each node's copy, and where it is stored."),
    Equivalent(["sstabledump"], "`inspect --node NODE`", "Also lists the records in the memtable."),
    Equivalent(["scrub"], "`salvage`", "Also repairs a node that cannot start."),
    Equivalent(["snapshot"], "`backup`", "Backs up the cluster, not a single node."),
)
_CCM = (
    Equivalent(["create", "populate"], "`up`", "`kvctl up -n 3` creates and starts three nodes."),
    Equivalent(["add"], "`node add`", "Also starts the node and streams data to it."),
    Equivalent(
        ["switch", "use"],
        "select a cluster with `-c NAME`, or set KVCTL_CLUSTER",
        "With only one cluster, only the commands that erase it may need this.",
    ),
    Equivalent(["updateconf"], "`config set`", "Changes a setting of an existing cluster."),
    Equivalent(["clear"], "`reset --purge`", "Erases all data, and leaves the nodes running."),
    Equivalent(["showlog"], "`logs`", "Merges the logs of all nodes unless you name one."),
    Equivalent(["stress"], "`bench`", "Also verifies every read."),
)
_ETCDCTL = (
    Equivalent(["member", "member list", "endpoint", "endpoint status"], "`status`"),
    Equivalent(["endpoint health"], "`status --check-quorum`"),
    Equivalent(["member add"], "`node add`"),
    Equivalent(["member remove"], "`node rm`"),
    Equivalent(["snapshot save"], "`backup`"),
    Equivalent(["snapshot restore"], "`restore`"),
    Equivalent(
        ["txn"],
        "on a linearizable key, run `kvctl put KEY VALUE` with `--if-revision`, `--if-value` or "
        "`--if-absent`",
    ),
    Equivalent(
        ["lock", "lease"],
        "on a linearizable key, run `kvctl put KEY OWNER --if-absent --ttl 30s`; the TTL is not "
        "renewed, so use `flock` to hold a lock for as long as a job runs",
    ),
    Equivalent(
        ["auth", "user", "role"],
        "there are no users or roles: only the account that owns a cluster can connect to it",
    ),
    Equivalent(["get --prefix"], "run `kvctl scan PREFIX` to list matching keys and their values"),
    Equivalent(["get --keys-only"], "run `kvctl scan PREFIX --keys-only` to list keys"),
    Equivalent(["get --limit"], "run `kvctl scan PREFIX --limit N` to list at most N keys"),
    Equivalent(["get --from-key"], "run `kvctl scan` to list all keys"),
    Equivalent(
        ["get --rev"], "old versions are not kept; run `kvctl why KEY` to see the write history"
    ),
)
_REDIS_CLI = (
    Equivalent(
        ["set ..."],
        "run `kvctl put KEY VALUE` to store a value, or `kvctl set add KEY ELEMENT` to add to a "
        "set",
        "Add `--ttl` to make the key expire.",
    ),
    Equivalent(["setnx"], "`put --if-absent`", "Needs a linearizable key."),
    Equivalent(["incrby"], "`incr KEY N`"),
    Equivalent(["decr", "decrby"], "`incr --by -1`", "Any negative amount subtracts."),
    Equivalent(["sadd"], "`set add`", "An add wins over a concurrent remove."),
    Equivalent(["srem"], "`set rm`", "Removing the last element deletes the key."),
    Equivalent(["smembers", "sscan"], "`get`", "Prints one element per line."),
    Equivalent(
        ["ttl", "pttl"],
        "run `kvctl get KEY`, which shows the remaining TTL on a terminal, and expires_ms with "
        "`-o json`",
    ),
    Equivalent(
        ["expire", "pexpire", "setex"],
        "write the value with a TTL: `kvctl put KEY VALUE --ttl 10m`",
        "A TTL belongs to a write.",
    ),
    Equivalent(
        ["exists"], "run `kvctl get KEY`, which exits with code 1 if the key does not exist"
    ),
    Equivalent(["mget"], "`get`", "Accepts several keys."),
    Equivalent(
        ["mset"], "run `kvctl put KEY VALUE` for each key, or `kvctl load FILE` to store many"
    ),
    Equivalent(
        ["getex"],
        "run `kvctl get KEY` to read the value, and `kvctl put KEY VALUE --ttl 10m` to set a TTL",
    ),
    Equivalent(
        ["unlink"], "run `kvctl del KEY` to delete a key, or `kvctl heal` to remove a link fault"
    ),
    Equivalent(
        ["flushdb", "flushall"],
        "run `kvctl reset --purge` to erase all data, or `kvctl del --prefix PREFIX` to delete "
        "some keys",
        "`kvctl flush` writes memtables to disk, and deletes nothing.",
    ),
    Equivalent(
        ["hset", "hget", "hgetall", "hmset", "hdel", "hscan"],
        "hashes are not supported; store a JSON value with `kvctl put KEY VALUE`",
    ),
    Equivalent(
        ["lpush", "rpush", "lpop", "rpop", "lrange", "lset", "zadd", "zrange", "zscan"],
        "lists and sorted sets are not supported; for an unordered set, run "
        "`kvctl set add KEY ELEMENT`",
    ),
    Equivalent(["keys"], "`scan --keys-only`", "Matches a prefix, not a glob pattern."),
    Equivalent(["dbsize"], "`scan --count`"),
    Equivalent(
        ["multi"], "there are no multi-key transactions; see `kvctl help redis` for the gateway"
    ),
    Equivalent(["ping"], "`status --check`", "Reports the cluster's health in the exit code."),
    Equivalent(
        ["monitor"],
        "`events --follow`",
        "Streams node events. To stream changes to keys, use `watch`.",
    ),
)
_CONTAINER_TOOLS = (
    Equivalent(["describe"], "`status`"),
    Equivalent(["get nodes", "get pods"], "run `kvctl status` to list the nodes"),
    Equivalent(["get all", "get keys"], "run `kvctl scan` to list the keys"),
    Equivalent(["apply"], "`up --config FILE`"),
    Equivalent(["port-forward"], "run `kvctl gateway http` or `kvctl gateway redis`"),
    Equivalent(["top"], "`status --watch`"),
    Equivalent(
        ["scale"], "run `kvctl node add --count N` to add N more nodes, or `kvctl node rm NODE`"
    ),
    Equivalent(["unpause"], "`resume`"),
    Equivalent(["config view"], "`config show`"),
    Equivalent(["config use-context"], "pass `-c NAME` to each command, or set KVCTL_CLUSTER"),
    Equivalent(
        ["up --detach", "up -d", "up --daemon", "up --background"],
        "omit the option: the cluster runs in the background unless you pass `--fg`",
    ),
    Equivalent(["up --scale"], "`--nodes`"),
    Equivalent(["up --build"], "`--config`"),
    Equivalent(
        ["down -v", "down --volumes", "down --rmi"],
        "use `--purge` to delete all of the cluster's data",
    ),
)
_COMMAND_NAMES = (
    Equivalent(["set get", "set ls", "set list", "set members"], "`get`"),
    Equivalent(["cas"], "`put --if-value V`"),
    Equivalent(["clusters"], "`ls`"),
    Equivalent(
        ["chaos"], "run `kvctl check` to test under random faults, or see `kvctl help failures`"
    ),
    Equivalent(
        ["verify"],
        "run `kvctl wait converged` to wait until the replicas agree, or `kvctl check` to test "
        "the guarantees under faults",
    ),
    Equivalent(["nodes", "members"], "`status`"),
    Equivalent(
        ["show", "view", "print", "display"],
        "run `kvctl status` to see the nodes, or `kvctl get KEY` to see a value",
    ),
    Equivalent(["otel", "opentelemetry"], "`help traces`"),
    Equivalent(["node resize"], "`node set`"),
    Equivalent(["node wait"], "`node changes --watch`"),
    Equivalent(["partitions"], "`ring`"),
    Equivalent(["consistency"], "`config explain`"),
    Equivalent(["scale up", "scale out"], "`node add`"),
    Equivalent(["scale down", "scale in"], "`node rm`"),
    Equivalent(["start cluster"], "run `kvctl up` to start the cluster"),
    Equivalent(["stop cluster"], "run `kvctl down` to stop the cluster"),
    Equivalent(["cqlsh", "cql"], "run `kvctl help cassandra` to see how to connect with cqlsh"),
    Equivalent(["gateway start", "gateway on", "gateway up"], "`gateway redis`"),
    Equivalent(
        ["leader", "elect", "primary", "master", "failover", "move-leader"],
        "there is no leader; run `kvctl where KEY` to see the replicas of a key",
    ),
)
_NEED_QUORUMS = (
    *("put", "del", "incr", "set add", "set rm", "update", "resolve", "batch", "load", "restore"),
    *("scan", "dump", "conflicts", "backup"),
)
"""The commands that fail without a quorum, however long their --timeout."""
_OPTION_NAMES = (
    Equivalent(
        ["--consistency", "--consistency-level", "--cl"],
        "use `-r` to set the read quorum and `-w` to set the write quorum",
    ),
    Equivalent(
        [f"{command} --wait" for command in _NEED_QUORUMS],
        "run `kvctl wait ready` first to wait for the nodes, or `kvctl wait converged` afterward "
        "to wait until the replicas agree",
    ),
    Equivalent(["link --drop="], "use `--loss` to drop a percentage of the messages"),
    Equivalent(
        ["dump --file", "dump --out", "dump -f"], "redirect the output: `kvctl dump > FILE`"
    ),
    Equivalent(
        ["put --file", "put -f", "put --stdin"],
        "read the value from standard input: `kvctl put KEY - < FILE`",
    ),
    Equivalent(
        ["get --context", "get --clock", "get --versions", "get --ttl", "get --metadata"],
        "add `-o json` to see each version with its vector clock, its expiry and the context",
    ),
    Equivalent(
        ["get --linearizable", "put --linearizable"],
        "declare linearizable keys when you create the cluster: `kvctl up --linearizable PREFIX`",
    ),
    Equivalent(["dump --count", "get --count-only"], "run `kvctl scan --count` to count the keys"),
    Equivalent(
        ["load --prefix", "load --key-prefix"],
        "use `--key-template 'PREFIX{key}'` to add a prefix to each key",
    ),
    Equivalent(["run --dry-run"], "use `--check` to find the file's mistakes without running it"),
    Equivalent(
        [
            "node rm -y",
            "node rm --yes",
            "node replace -y",
            "node replace --yes",
            "wipe -y",
            "wipe --yes",
        ],
        "omit it; you are asked to confirm only if data may be lost",
    ),
    Equivalent(["get --all"], "run `kvctl scan` to list all keys"),
    Equivalent(
        ["kill -9", "kill -s", "kill --signal"],
        "omit the option: `kill` always sends SIGKILL; see also `stop` and `pause`",
    ),
)
_SETTING_NAMES = (
    Equivalent(
        ["replicas=", "replication=", "replication_factor=", "rf=", "copies="],
        "set the replication factor when you create the cluster, with `kvctl up --replicas N`",
    ),
    Equivalent(
        ["nodes=", "size="], "use `kvctl node add` or `kvctl node rm NODE` to resize the cluster"
    ),
    Equivalent(
        ["capacity=", "weight="],
        "run `kvctl node set NODE --capacity C` to change a node's capacity",
    ),
    Equivalent(
        ["consistency="], "set the read and write quorums with r and w; see `kvctl config explain`"
    ),
)
_ARGUMENT_MISTAKES = (
    Equivalent(
        ["put ..."],
        "put one key at a time, and quote a value that contains spaces: "
        "`kvctl put KEY 'TWO WORDS'`",
    ),
    Equivalent(
        ["put -..."], "use -- before a value that starts with a dash: `kvctl put KEY -- -5`"
    ),
    Equivalent(["incr ..."], "specify one key and one amount: `kvctl incr KEY 5`"),
    Equivalent(["incr -..."], "use `--by` to set the amount: `kvctl incr KEY --by -5`"),
    Equivalent(
        ["set add -...", "set rm -..."],
        "use -- before an element that starts with a dash: `kvctl set add KEY -- -5`",
    ),
    Equivalent(
        ["scan ..."], "specify a single prefix, or run `kvctl get KEY KEY` to read several keys"
    ),
    Equivalent(
        ["resolve ..."],
        "resolve one key at a time, as with `xargs -n 1`, and quote a value that contains spaces: "
        "`kvctl resolve KEY 'TWO WORDS'`",
    ),
    Equivalent(["repair ..."], "run `kvctl repair NODE` to repair one node against all the others"),
    Equivalent(["up NODE"], "run `kvctl start NODE` to start a single node"),
    Equivalent(["up ..."], "use `-c` to select a cluster: `kvctl -c NAME up`"),
    Equivalent(["down NODE"], "run `kvctl stop NODE` to stop a single node"),
    Equivalent(["down ..."], "use `-c` to select a cluster: `kvctl -c NAME down`"),
    Equivalent(["reset NODE"], "run `kvctl restart NODE`, or `kvctl wipe NODE` to erase its data"),
    Equivalent(["config show ..."], "run `kvctl config get NAME` to print one setting"),
    Equivalent(["ls ..."], "`ls` lists clusters; run `kvctl scan PREFIX` to list keys"),
)

TOOLS = {
    "nodetool": _NODETOOL,
    "ccm": _CCM,
    "etcdctl": _ETCDCTL,
    "redis-cli": _REDIS_CLI,
    "kubectl or Docker Compose": _CONTAINER_TOOLS,
}
_TABLES = (*TOOLS.values(), _COMMAND_NAMES, _OPTION_NAMES, _SETTING_NAMES, _ARGUMENT_MISTAKES)


def equivalents() -> list[tuple[str, str]]:
    """Return every input with its hint."""
    return [(typed, row.hint) for table in _TABLES for row in table for typed in row.inputs]
