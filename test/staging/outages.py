"""Cuts and pauses of the node that has all clients.

These events change the balancer and add an application, so they come after all others.
"""
import time
from collections.abc import Callable

from applications import Application
from events import EVENTS, Event, cutting_off
from manual import NODES
from staging_site import Site

LENGTHS = (5, 20, 45, 80)  # seconds: around the balancer's checks and both brokers' patience
# The queues of these flows are on another node than their clients.
FAR = "far_classic far_quorum far_exclusive_consumer far_single_classic far_single_quorum"
DURABLE = f"{FAR} own_classic own_quorum own_exclusive_consumer"
TEMPORARY = "exclusive server_named auto_delete transient expiring chained_exchanges"


def prefer(site: Site, node: str) -> None:
    """Makes the balancer send all clients to one node, as long as that passes its checks."""
    site.on("broker", f"""sed -i -e 's/ backup$//' -e '/ track /{{/server {node} /!s/$/ backup/}}' /etc/haproxy/haproxy.cfg
systemctl restart haproxy""")


def gather(site: Site) -> str:
    """Restarts all applications on one node, and returns that. A seed always gives the same one."""
    node, other = (NODES[(site.run.seed + step) % len(NODES)] for step in (0, 1))
    site.rest(False)
    for application in site.applications.values():
        application.stop()
    if "recovering" not in site.applications:
        prefer(site, other)
        placing = Application("placing", f"until python recovering_app.py --declare {FAR}; do sleep 1; done")
        site.complete(placing)
        site.add(Application("recovering", f"python recovering_app.py {DURABLE} {TEMPORARY}", DURABLE, TEMPORARY))
    prefer(site, node)
    site.deploy(*site.applications.values())
    for name in NODES:
        clients = site.machines[name].read("ss -Htn state established '( sport = 5671 or sport = 8883 )'")
        assert bool(clients.strip()) == (name == node), f"all clients should be on {node}, but {name} has: {clients}"
    return node


def cut(site: Site, node: str, seconds: int) -> None:
    with cutting_off(site, node):
        time.sleep(seconds)


def pause(site: Site, node: str, seconds: int) -> None:
    site.broker.signal(node, "STOP")
    time.sleep(seconds)
    site.broker.signal(node, "CONT")


def register(fault: Callable[[Site, str, int], None], seconds: int) -> str:
    def happen(site: Site) -> None:
        node = gather(site)
        site.begin()
        fault(site, node, seconds)
        site.afterwards.callback(site.on, node, site.broker.healthy)

    name = f"{fault.__name__}-{seconds}"
    EVENTS[name] = Event(name, f"{fault.__name__} of {seconds} s", happen, routine=False, destroys="")
    return name


OUTAGES = [register(fault, seconds) for fault in (cut, pause) for seconds in LENGTHS]
