"""Tests for each rule by which a hint for a guess is chosen.

Each row has a command line and its hint, without the summaries of the suggested commands. `...`
stands for any text.
"""

import re
from pathlib import Path

import pytest

from tests.cli.cli_run import Command

SPELLINGS = """
stat                        did you mean `status`?
wat                         did you mean `wait` or `watch`?
hel                         did you mean `help` or `heal`?
UP x                        did you mean `up`?
SET k v                     run `kvctl put KEY VALUE` ...
gat                         did you mean `get`?
lod                         did you mean `load`?
chek                        did you mean `check`?
sttaus                      did you mean `status`?
ls2                         did you mean `ls`?
autos                       did you mean `autoscale`?
confl                       did you mean `conflicts`?
dashbaord                   did you mean `dashboard`?
destory                     did you mean `down`?
thorttle                    did you mean `link`?
crsh                        did you mean `kill`?
lags                        did you mean `link`?
unisolate                   did you mean `heal`?
unwipe                      run `kvctl --help` to list the commands
xyzzy                       run `kvctl --help` to list the commands
Re-Start                    did you mean `restart`?
un-pause                    did you mean `resume`?
sett                        did you mean `set`?
stats                       did you mean `metrics`?
wide                        run `kvctl --help` to list the commands
"""
"""Typos and abbreviations."""
PHRASES = """
xyzzy status                did you mean `status`?
chaos                       run `kvctl check` ...
verify                      run `kvctl wait converged` ...
repair hold                 ...`kvctl config set repair.compare_interval_ms=0`...
repair release              ...`kvctl config set repair.compare_interval_ms=60000`...
xyzzy ps                    did you mean `ps`?
n1 kill                     did you mean `kill n1`?
n1 kill --for 5s            did you mean `kill n1 --for 5s`?
n1 crash                    did you mean `kill`?
node1 logs                  did you mean `logs node1`?
add n4                      did you mean `node add`?
show n1                     run `kvctl status` to see the nodes, or `kvctl get KEY` to see a value
show ring                   did you mean `ring`?
show keys                   did you mean `scan --keys-only`?
show hint                   did you mean `hints`?
show deleted                run `kvctl status` to see the nodes, or `kvctl get KEY` to see a value
show status                 did you mean `status`?
cluster nodes               did you mean `status`?
cluster ps                  did you mean `ps`?
cluster crash               did you mean `kill`?
cluster up                  did you mean `up`?
network heal                did you mean `heal`?
frob heal                   did you mean `heal`?
hinted handoff              did you mean `handoff`?
add latency                 did you mean `link`?
make backup                 did you mean `backup`?
simulate partition          did you mean `partition`?
repair-all                  did you mean `repair`?
list-keys                   did you mean `scan` or `conflicts`?
show-config                 did you mean `config show`?
print-settings              did you mean `config show`?
get_all                     run `kvctl scan` to list the keys
Flush_All                   did you mean `flush`?
scaleup                     did you mean `node add`?
scale-down                  did you mean `node rm`?
nodetoolstatus              did you mean `status`?
proxyhistograms             did you mean `metrics` or `gateway`?
quickwipe                   run `kvctl --help` to list the commands
erase                       did you mean `wipe` or `del`?
elements                    did you mean `set`?
set-value                   did you mean `put`?
grading                     did you mean `lab grade`?
frob n1                     run `kvctl --help` to list the commands
remove n1                   did you mean `node rm`?
replace n1                  did you mean `node replace`?
freeze n1                   did you mean `pause`?
boot n1                     did you mean `start`?
ADD node                    did you mean `node add`?
remove key                  did you mean `del`?
view hints                  did you mean `hints`?
my frob                     run `kvctl --help` to list the commands
stat n1                     did you mean `status`?
"""
"""Commands of several words, in any order or run together."""
TERMS = """
show tombstones             try `kvctl demo deletes`... `kvctl help tombstones`...
show quorum                 try `kvctl config explain`... `kvctl help quorum`...
read repair                 try `kvctl get user:1 --explain`... `kvctl help read repair`...
paxos                       try `kvctl node changes`... `kvctl help paxos`...
tombstone                   try `kvctl demo deletes`... `kvctl help tombstone`...
zones                       try `kvctl where user:1 --explain`... `kvctl help zones`...
troubleshooting             did you mean `doctor`? See also `kvctl help troubleshooting`
compaction                  did you mean `compact`? See also `kvctl help compaction`
permissions                 run `kvctl help records permissions` to read about it
"""
"""Words that the manual explains."""
SUBCOMMANDS = """
config r=2                  did you mean `config set r=2`?
config frob                 use one of: check, show, ...; run `kvctl config --help` for details
config list                 did you mean `config show`?
config shwo                 did you mean `show`?
config validate             did you mean `config check`?
gateway r=2                 use one of: redis, http, ...; run `kvctl gateway --help` for details
gateway stop                did you mean `gateway off`?
gateway start               did you mean `gateway redis`?
gateway logs                use one of: redis, http, ...; run `kvctl gateway --help` for details
node logs                   did you mean `logs`?
node kill                   did you mean `kill`?
node n1 remove              did you mean `node rm`?
node n1                     use one of: changes, add, ...; run `kvctl node --help` for details
node list                   did you mean `status`?
node rplace                 did you mean `replace`?
node delete                 did you mean `node rm`?
autoscale n1 stop           use one of: on, off, ...; run `kvctl autoscale --help` for details
autoscale disable           did you mean `autoscale off`?
set k v                     run `kvctl put KEY VALUE` to store a value, or `kvctl set add KEY...
set show                    run `kvctl put KEY VALUE` to store a value, or `kvctl set add KEY...
completion instll           did you mean `install`?
node node-1 stop            did you mean `stop`?
"""
"""Unknown commands of a group."""
OPTIONS = """
status --node n1            ...`kvctl logs NODE` or `kvctl inspect --node NODE`
status --key k              ...`kvctl where KEY` or `kvctl inspect KEY`
kill --key k                omit it, or use one of: --all, --for, --dry-run; see `kvctl kill --help`
status --all                omit it, or use one of: --watch, ...; see `kvctl status --help`
status --list               omit it, or use one of: --watch, ...; see `kvctl status --help`
status --nodes              omit it, or use one of: --watch, ...; see `kvctl status --help`
metrics --prometheus        omit it, or use one of: --listen, --grafana, --alerts; see `kvctl...
get k --wipe                omit it, or use one of: -r, ...; see `kvctl get --help`
get k --history             did you mean `why`?
put k v --heal              did you mean `heal`?
kill n1 --undo              did you mean `heal`?
faults --clear              did you mean `heal` or `reset`?
status --logs               did you mean `logs`?
status --repair             omit it, or use one of: --watch, ...; see `kvctl status --help`
status --jsonl              did you mean -o jsonl?
load --json                 did you mean --format json or -o json?
autoscale --min 3           use --min with `kvctl autoscale on`
dump --count                run `kvctl scan --count` to count the keys
load --prefix p:            use --key-template 'PREFIX{key}' to add a prefix to each key
load --from a.csv           pass FILE as an argument, without an option
load a.csv --from 2         omit it, or use one of: ...; see `kvctl load --help`
load -q a.csv --from 2      omit it, or use one of: ...; see `kvctl load --help`
load -o json --from a.csv   pass FILE as an argument, without an option
put k v --vai n1            did you mean --via?
run s.toml --validate       did you mean --check?
run s.toml --dry-run        use --check to find the file's mistakes without running it
get k --file f              omit it, or use one of: ...; see `kvctl get --help`
put k v --ignore-ttl        omit it, or use one of: ...; see `kvctl put --help`
demo outage --check         omit it, or use one of: ...; see `kvctl demo --help`
put --key k v               pass KEY as an argument, without an option
put k --input f             omit it, or use one of: ...; see `kvctl put --help`
kill n1 --count 2           omit it, or use one of: --all, --for, --dry-run; see `kvctl kill --help`
backup b --prefix p:        omit it, or use ...; see `kvctl backup --help`
put k v --undo              omit it, or use one of: ...; see `kvctl put --help`
status --format json        did you mean --output?
status --Watch              did you mean --watch?
status -watch               did you mean --watch?
status --checkquorum        did you mean --check-quorum?
status --chek               did you mean --check?
status --che                did you mean --check or --check-quorum?
status --refresh            did you mean --watch?
status -k                   did you mean --keyspace?
status -z                   omit it, or use one of: --watch, ...; see `kvctl status --help`
status -f                   did you mean --watch?
logs -t                     did you mean --timeout?
kill n1 -a                  did you mean --all?
scan --prefix a             run `kvctl scan a` to match keys by prefix
get --prefix a              run `kvctl scan PREFIX` to list matching keys and their values
get --key k                 pass KEY as an argument, without an option
put k --value v             pass VALUE as an argument, without an option
status --color              omit it, because that is the default
up --port x                 did you mean --base-port?
up --size 3                 did you mean --nodes or --capacity?
up --frob                   omit it, or use one of: --engine, ...; see `kvctl up --help`
version --frob              omit it, or use a global option ...; see `kvctl version --help`
node rm n1 -y               omit it; you are asked to confirm only if data may be lost
wipe n1 --yes               omit it; you are asked to confirm only if data may be lost
node rm n1 -f               omit it, or use one of:...
down -p                     omit it, or use one of:...
kill n1 --frob              omit it, or use one of: --all, --for, --dry-run; see `kvctl kill --help`
kill n1 --duration 5s       did you mean --for?
load --simulate             did you mean --dry-run?
dump --csv                  did you mean --format csv?
get k --silent              did you mean --quiet?
put k v --wait              run `kvctl wait ready` first ...
set add k v --wait 5s       run `kvctl wait ready` first ...
up --nodes 5 --n 3          did you mean -N?
up --replicas=3 --N 5       did you mean -n?
up --n 3                    did you mean -n or -N?
up -n 5 -N 3 --n 1          did you mean -n or -N?
up -r 1 --r 2               did you mean -r?
get k --deadline 1s         did you mean --timeout?
put k -text                 use -- before a value that starts with a dash: `kvctl put KEY -- -5`
put k -5                    use -- before a value that starts with a dash: `kvctl put KEY -- -5`
put k v -x                  omit it, or use one of: -w, ...; see `kvctl put --help`
put k v --consistency one   use -r to set the read quorum and -w to set the write quorum
status --consistency one    omit it, or use one of: --watch, ...; see `kvctl status --help`
--frob                      omit it, or use a global option ...; see `kvctl --help`
--purge down                put the options of `down` after its name; see `kvctl down --help`
--dashboard                 did you mean `dashboard`?
--kill                      did you mean `kill`?
--silent status             did you mean --quiet?
node --lost rm n1           put the options of `node rm` after its name; see `kvctl node rm...
node --silent changes       did you mean --quiet?
node --frob                 omit it, or use a global option ...; see `kvctl node --help`
scan --prefix=a             run `kvctl scan a` to match keys by prefix
logs --tail-lines 3         did you mean --tail?
scan --max-keys 3           did you mean --limit?
up --node-count 3           did you mean --nodes?
events --type x             did you mean --kind?
events -K                   did you mean --key or --kind?
gossip --heartbeat          did you mean --heartbeats?
"""
"""Unknown and misplaced options."""
ARGUMENTS = """
status shop                 use -c to select a cluster: `kvctl -c shop status`
status all                  omit 'all': run `kvctl status`
status cluster              omit 'cluster': run `kvctl status`
status show                 omit 'show': run `kvctl status`
status k                    ...`kvctl where k` or `kvctl inspect k`
ring nodes                  omit the word 'nodes'; see `kvctl ring --help`
ring key                    omit the word 'key'; see `kvctl ring --help`
faults f1                   `kvctl faults` lists all faults; to remove one, run `kvctl heal f1`
faults list                 omit 'list': run `kvctl faults`
faults add                  omit the word 'add'; see `kvctl faults --help`
flush show                  use one of: n1, n2, n3, n4, n5
kill all                    run `kvctl kill --all` to select all nodes
kill node n1                omit the word 'node'; see `kvctl kill --help`
kill cluster                run `kvctl kill --all` to select all nodes
kill frob                   use one of: n1, n2, n3, n4, n5
kill 1                      use one of: n1, n2, n3, n4, n5
restart rolling             did you mean --rolling?
down all                    omit 'all': run `kvctl down`
down purge                  did you mean --purge?
down n1                     run `kvctl stop n1` to stop a single node
up n1                       run `kvctl start n1` to start a single node
heal n1 n2                  run `kvctl heal --help` for usage
hints list                  omit 'list': run `kvctl hints`
logs n1 follow              did you mean --follow?
events k                    did you mean --key k?
events 5m                   did you mean --since 5m?
status json                 did you mean -o json?
status watch now            did you mean --watch?
up R=2                      did you mean -R 2?
up mode=strict              did you mean --mode strict?
up strict                   did you mean --mode strict?
up 5m                       did you mean --ttl 5m?
up x.toml                   did you mean --config x.toml?
put k v w                   put one key at a time, and quote a value that contains spaces...
put k v ttl=5s              did you mean --ttl 5s?
put k v w=2                 did you mean -w 2?
put k v W                   did you mean -W?
put k v expire              put one key at a time, and quote a value that contains spaces...
put k v 2                   put one key at a time, and quote a value that contains spaces...
ls clusters                 omit the word 'clusters'; see `kvctl ls --help`
ls keys                     did you mean `scan` or `conflicts`?
wait frob                   use ready, converged, hints=0, noticed or 'seen n3=down'
version 2                   run `kvctl version --help` for usage
isolate node                omit the word 'node'; see `kvctl isolate --help`
hints hold frob             run `kvctl hints --help` for usage
"""
"""Arguments that a command does not take."""


@pytest.mark.slow
@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    "table",
    [SPELLINGS, PHRASES, TERMS, SUBCOMMANDS, OPTIONS, ARGUMENTS],
    ids=["spellings", "phrases", "terms", "subcommands", "options", "arguments"],
)
def test_each_guess_gets_its_hint(
    table: str, kvctl: Command, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(home.parent)
    Path("x.toml").touch()
    for row in table.strip().splitlines():
        line, expected = re.split(" {2,}", row)
        outcome = kvctl("-o", "json", *line.split())
        assert outcome.code == 2, line
        hint = re.sub(r"(?<=`) \([a-z].*?\)(?= or `|\?)", "", outcome.error["hint"])
        assert re.fullmatch(".*".join(map(re.escape, expected.split("..."))), hint), (line, hint)
