"""What happens to a site. An event returns when the operator is done, or the fault has passed.

A sleep here is the length of a fault, or the time that an operator takes between two steps.
"""
import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from applications import Application
from brokers import CREDENTIALS
from manual import NODES
from staging_site import Site

Action = Callable[[Site], None]
BALANCER_NOTICES = 6  # seconds: HAProxy needs two good checks, or three bad ones, and 5 s to reload
IDLE_LIMIT = 65  # seconds: just above the heartbeats. Real firewalls allow several minutes.


class Event(NamedTuple):
    name: str
    title: str
    happen: Action
    routine: bool  # whether it runs by default, on all brokers
    destroys: str  # a pattern for the flows whose only copy of a job it may destroy

    def excuses(self, flow: str) -> bool:
        return bool(self.destroys and re.search(self.destroys, flow))


EVENTS: dict[str, Event] = {}


def event(title: str, routine: bool = True, destroys: str = "") -> Callable[[Action], Action]:
    """Registers a function as the event of its name."""
    def register(action: Action) -> Action:
        name = action.__name__.replace("_", "-")
        EVENTS[name] = Event(name, title, action, routine, destroys)
        return action
    return register


def shuffled(site: Site) -> tuple[str, ...]:
    return tuple(site.random.sample(NODES, len(NODES)))


def down(node: str) -> str:
    """Returns the pattern of doctor's finding about a node that is stopped, lost or cut off."""
    return f"^nodes: node '?{node}"


def victim(site: Site) -> str:
    """Chooses the node for a long outage.

    Celery's worker exits if its classic queue stays unavailable. The balancer has placed that
    queue, so a random node would hit it on one broker and spare it on the other.
    """
    if "Celery" not in site.applications:
        return site.random.choice(NODES)
    queue = site.machines["apps"].read(
        "curl -fsS --retry 5 --cacert broker.pem -u ops:change-me-too https://broker/api/queues/%2F/celery.classic")
    return json.loads(queue)["node"].removeprefix("rabbit@")


@contextmanager
def dropping(site: Site, machines: tuple[str, ...], *matches: str) -> Iterator[None]:
    """Drops arriving packets that match one of nft's expressions. No sender gets an error."""
    rules = " ".join(f"iif eth0 {match} drop;" for match in matches)
    for name in machines:
        site.on(name, f"nft 'table ip fault {{ chain input {{ type filter hook input priority 0; {rules} }}; }}'")
    yield
    for name in machines:
        site.on(name, "nft delete table ip fault")


@contextmanager
def cutting_off(site: Site, node: str) -> Iterator[tuple[str, ...]]:
    """Separates a node from the other nodes, which it yields. The balancer still reaches all."""
    others = tuple(other for other in NODES if other != node)
    with (dropping(site, (node,), *(f"ip saddr {site.machines[other].address}" for other in others)),
          dropping(site, others, f"ip saddr {site.machines[node].address}")):
        yield others


@event("restart each node, no drain")
def restart(site: Site) -> None:
    for node in shuffled(site):
        site.broker.stop(node)
        site.diagnose(down(node), absent=(node,))
        site.broker.start(node)
        time.sleep(BALANCER_NOTICES)


@event("drain and restart a node")
def drain(site: Site) -> None:
    site.broker.drain_and_restart(site.random.choice(NODES))


@event("reboot all nodes")
def reboot(site: Site) -> None:
    site.broker.reboot(shuffled(site))


@event("rolling upgrade")
def upgrade(site: Site) -> None:
    site.package = "new.deb"
    for node in NODES:
        site.offer_package(node)
    site.broker.upgrade(shuffled(site))


@event("add a node, and retire it")
def add(site: Site) -> None:
    site.add_machine("node4")
    site.broker.add_node4()
    time.sleep(BALANCER_NOTICES)
    site.broker.retire_node4()
    time.sleep(BALANCER_NOTICES)


@event("replace a lost node", destroys="classic")
def replace(site: Site) -> None:
    node = site.random.choice(NODES[1:])  # node1 has the CA
    site.machines[node].power_off()
    time.sleep(15)
    site.diagnose(down(node), absent=(node,))
    site.add_machine(node)
    site.broker.replace(node)
    time.sleep(BALANCER_NOTICES)


@event("new address")
def address(site: Site) -> None:
    site.broker.readdress(site.random.choice(NODES))
    time.sleep(BALANCER_NOTICES)


@event("new certificates")
def certificates(site: Site) -> None:
    site.broker.renew_certificates()
    for node in NODES:
        served = f"openssl s_client -connect {node}:15672 | openssl x509"
        site.machines["node1"].until(f'[ "$({served})" = "$(openssl x509 -in tls/{node}.pem)" ]', f"the new certificate of {node}")
    time.sleep(BALANCER_NOTICES)


@event("new CA")
def ca(site: Site) -> None:
    site.rest(False)
    site.follow(CREDENTIALS, "Change the CA")
    time.sleep(BALANCER_NOTICES)
    site.trust("both.pem")
    site.deploy(*site.applications.values())
    site.begin()  # the applications' own start says nothing about the broker
    certificates(site)
    site.follow(CREDENTIALS, "Withdraw the old CA")
    time.sleep(BALANCER_NOTICES)


@event("new password, and a client with the old one")
def password(site: Site) -> None:
    shop = site.applications["shop"]
    forgotten = Application("forgotten", """python pika_app.py shop script script &
        for _ in 1 2 3; do python monitor.py http https://broker/api/whoami shop & done; wait""", login=shop.login)
    site.broker.add_second_user()
    shop.login = "shop2:change-me-next"
    site.deploy(shop, forgotten)
    site.afterwards.callback(forgotten.stop)
    site.begin()
    site.broker.lock_first_user()
    time.sleep(15)
    site.diagnose("^(failing_clients|wrong_passwords): .*shop")


@event("reload HAProxy and nginx")
def reload(site: Site) -> None:
    site.on("broker", "systemctl reload haproxy nginx")
    time.sleep(BALANCER_NOTICES)


@event("DNS is silent for the nodes, and one stops")
def dns(site: Site) -> None:
    node = victim(site)
    with dropping(site, (*NODES, "broker"), "udp sport 53", "tcp sport 53"):
        time.sleep(5)
        site.broker.stop(node)
        time.sleep(15)
        site.diagnose(down(node), absent=(node,))
    site.broker.start(node)


@event("firewalls forget idle connections, then a drain")
def firewall(site: Site) -> None:
    machines = (*NODES, "broker", "apps")
    setting = "/proc/sys/net/netfilter/nf_conntrack_tcp"
    # The kernel tracks each connection from its next packet, until it has been idle for too long.
    site.afterwards.enter_context(dropping(site, machines, "ct state invalid"))
    for name in machines:
        site.on(name, f"echo {IDLE_LIMIT} >{setting}_timeout_established")
    time.sleep(IDLE_LIMIT)
    for name in machines:
        site.on(name, f"echo 0 >{setting}_loose")  # packets of the other connections are now invalid
    drain(site)  # new leaders need the connections that were idle


@event("a node is cut off for 80 s")
def cut_off(site: Site) -> None:
    node = victim(site)
    with cutting_off(site, node) as others:
        time.sleep(80)  # longer than either broker waits for a silent node
        site.diagnose(down(node), absent=(node,))
        site.diagnose("^(nodes|fitness): .*(majority|reach)", absent=others)
    site.on(node, site.broker.healthy)


@event("kill each node", routine=False)
def kill(site: Site) -> None:
    site.rest(False)
    replicated = site.options.queue_type == "quorum"
    for node in shuffled(site):
        site.broker.signal(node, "KILL")
        time.sleep(10)  # longer than cluster.node_timeout
        site.diagnose(down(node), absent=(node,))
        if replicated:
            # Celery's worker also declares a classic queue, and waits for that.
            site.require_work([name for name in site.flows if not re.search("classic|Celery|Flower", name)])
        site.broker.start(node)
        site.require_work(list(site.flows))
    if replicated and "JMS" in site.applications:
        assert "detach-forced" not in (site.out / "JMS.log").read_text(), "a consumer of a quorum queue was detached"


@event("freeze each node for 20 s", routine=False)
def freeze(site: Site) -> None:
    site.rest(False)
    for node in shuffled(site):
        site.broker.signal(node, "STOP")
        time.sleep(20)
        site.diagnose(down(node), absent=(node,))
        site.broker.signal(node, "CONT")
        site.require_work(list(site.flows))
    assert "a write has not finished" not in site.broker.logs(), "a node has taken its pause for a hung disk"


@event("two nodes stop", routine=False)
def minority(site: Site) -> None:
    stopped = shuffled(site)[1:]
    for node in stopped:
        site.broker.stop(node)
    time.sleep(10)
    site.diagnose("^(nodes|fitness): .*(majority|reach|down|stopped)", absent=stopped)
    for node in stopped:
        site.on(node, f"systemctl start {site.broker.unit}")
    site.on(stopped[0], site.broker.healthy)


@event("nothing happens for an hour", routine=False)
def calm(site: Site) -> None:
    site.rest(False)
    end = time.monotonic() + 3600
    while time.monotonic() < end:
        time.sleep(30)
        site.diagnose("", absent=shuffled(site)[1:])
