"""Events that need backups and a standby. They run on brokerd alone, by the blocks of the manual.

The first of them gives the site a definitions file, and a standby on west1 to west3. Applications
keep their queues nearly empty, so a ledger of messages without consumers shows what has survived.
"""
import json
import re
import time
from datetime import datetime
from functools import cache

from applications import PASSWORD, USER
from events import dropping, event
from manual import NODES, blocks
from staging_site import Site

BACKUP, STANDBY = "backup.md", "standby.md"
WEST = ("west1", "west2", "west3")
NAMES = {"east": "node1", "west": "west1", "east1": "node1", "east2": "node2", "east3": "node3"}
SERIES = "/var/backups/brokerd"
FILE = "/etc/brokerd/definitions.json"
QUEUES = {f"ledger-{kind}": kind for kind in ("classic", "quorum", "stream")}
DEFINITIONS = json.dumps({
    "vhosts": [{"name": "/"}],
    "users": [{"name": USER, "password": PASSWORD, "tags": ["monitoring"]}],
    "permissions": [{"user": USER, "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
    "exchanges": [{"vhost": "/", "name": "ledger", "type": "fanout", "durable": True}],
    "queues": [{"vhost": "/", "name": name, "durable": True, "arguments": {"x-queue-type": kind}}
               for name, kind in QUEUES.items()],
    "bindings": [{"vhost": "/", "source": "ledger", "destination": name, "destination_type": "queue", "routing_key": ""}
                 for name in QUEUES],
})


class Ledger:
    """Numbered messages in a queue of each type."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.confirmed: list[float] = []  # the time of each

    def write(self, node: str) -> None:
        for _ in range(10):
            self.site.on(node, f"brokerctl queues publish --exchange ledger --routing-key entry --body entry-{len(self.confirmed)} --persistent")
            self.confirmed.append(time.time())

    def read(self, node: str, queue: str) -> list[int]:
        peek = f"brokerctl queues peek {queue} --count 1000 --output json"
        self.site.machines[node].until(peek, f"a leader of {queue}")
        return sorted(map(int, re.findall(r"entry-(\d+)", self.site.machines[node].read(peek))))

    def check(self, node: str, until: float = float("inf")) -> None:
        """Requires each message that was confirmed before a time, and none twice."""
        promised = [number for number, at in enumerate(self.confirmed) if at < until]
        assert promised, "nothing was promised"
        for queue in QUEUES:
            got = self.read(node, queue)
            assert set(promised) <= set(got) and len(got) == len(set(got)), f"{queue} on {node} has {got}, want {promised}"
        self.site.say(f"{node} has the {len(promised)} promised of {len(self.confirmed)} messages in each of {len(QUEUES)} queues")


@cache
def pair(site: Site) -> Ledger:
    """Sets up the standby, once for each site."""
    site.rest(False)
    for name in WEST:
        site.add_machine(name)
    for name in NODES + WEST:
        site.machines[name].write(FILE, DEFINITIONS)
    for name in NODES:
        site.on(name, f"echo 'definitions: {{load: {FILE}}}' >>/etc/brokerd/brokerd.yaml")
        site.on(name, f"systemctl restart brokerd\n{site.broker.healthy}")
    certify, start = blocks(STANDBY, "Prepare the machines")
    site.type(certify)
    site.type(start, WEST)
    site.follow(STANDBY, "Pair the clusters", **NAMES)
    backups, balancer = blocks(STANDBY, "Add backups and clients")
    site.type(backups, **NAMES)
    site.type(balancer)
    site.deploy(*site.applications.values())  # what the restarts do to them is another event
    return Ledger(site)


def await_copy(site: Site) -> None:
    """Waits until the standby has all that is confirmed now."""
    site.on("west1", "sleep 5; brokerctl standby status --max-lag 5s --wait 3m")


def check_backup(site: Site, node: str) -> None:
    """Runs the timer's job, whose backup must then be the one that a restore takes."""
    site.on(node, f"""systemctl start brokerd-backup
brokerctl backup verify {SERIES} | grep "$(ls {SERIES} | tail -n 1)"
curl -fsS --cacert /etc/brokerd/ca.pem https://{node}:15672/metrics | grep '^brokerd_backup_overdue 0'""")


def check_protection(site: Site, ledger: Ledger) -> None:
    """Requires that nothing is missing, and that the standby and the backups of both sites work."""
    ledger.write("node1")
    await_copy(site)
    for node in ("node1", "west1"):
        ledger.check(node)
        check_backup(site, node)
        # One slow greeting between the sites is a finding for some seconds.
        site.machines[node].until('[ "$(brokerctl doctor backups standby restore --output json)" = "[]" ]',
                                  "the end of the doctor's findings on backups and the standby")


@event("all disks of both sites are lost", routine=False, destroys=".")
def disks(site: Site) -> None:
    ledger = pair(site)
    site.begin()
    ledger.write("node1")
    check_backup(site, "node1")
    for node in NODES + WEST:
        site.broker.signal(node, "KILL")
    for node in NODES + WEST:
        site.on(node, "while systemctl is-active brokerd; do sleep 0.1; done; rm -r /var/lib/brokerd/*")
    close, start, restore, admit = blocks(BACKUP, "All disks are lost")
    site.type(close)
    site.type(start)
    # The timer is faster than the operator, and runs more often than the series is long.
    site.on("node1", f"{site.broker.healthy}\nfor night in {{1..8}}; do systemctl start brokerd-backup; done")
    site.type(restore)
    ledger.check("node1")
    site.type(start, WEST)
    site.type(blocks(STANDBY, "Pair the clusters")[-1], **NAMES)
    site.type(admit)
    site.rest(False)
    site.deploy(*site.applications.values())
    check_protection(site, ledger)


@event("drills: switch over and back, restore elsewhere", routine=False)
def drill(site: Site) -> None:
    ledger = pair(site)
    site.begin()
    ledger.write("node1")
    before, over, back = blocks(STANDBY, "Drill: switch over and back")
    site.type(before, **NAMES)
    site.type(over, **NAMES)
    site.rest(False)
    site.say(f"stuck on the second site: {site.stuck(list(site.flows), site.options.patience)}")
    ledger.write("west1")
    site.type(back, **NAMES)
    await_copy(site)
    spare = site.add_machine("spare")
    site.follow(STANDBY, "Drill: restore the standby's backup", **NAMES)
    ledger.check("spare")
    spare.power_off()
    check_protection(site, ledger)


@event("the primary's site is lost, and returns", routine=False)
def outage(site: Site) -> None:
    ledger = pair(site)
    site.begin()
    ledger.write("node1")
    await_copy(site)
    with dropping(site, WEST, "tcp sport 8672", "tcp dport 8672"):  # the link fails first
        ledger.write("node1")
        for node in NODES:
            site.machines[node].power_off()
    status = json.loads(site.machines["west1"].read("brokerctl standby status --output json"))
    site.follow(STANDBY, "When the primary is lost", **NAMES)
    ledger.check("west1", until=datetime.fromisoformat(status["complete_until"]).timestamp())
    site.rest(False)
    site.say(f"stuck on the second site: {site.stuck(list(site.flows), site.options.patience)}")
    ledger.write("west1")
    check_backup(site, "west1")
    for node in NODES:
        site.on(node, "ip link set eth0 up\nsystemctl start brokerd")
    site.follow(STANDBY, "When it returns", **NAMES)
    check_protection(site, ledger)
