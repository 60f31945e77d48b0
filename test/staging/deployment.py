"""A rolling deployment of the Spring application, whose next release declares its queues with other arguments."""
import json
import re
from collections.abc import Callable

from applications import Application
from events import event
from staging_site import WORK_LIMIT, Site, wait

KINDS = ("classic", "quorum")
REFUSAL = re.compile("reply-code=406.*")
# These must agree with SpringApp.java.
TTL, EXPIRED = 5000, "spring.expired"
FILE = f"""exchanges:
  - {{name: {EXPIRED}, type: fanout, durable: true}}
queues:
  - {{name: {EXPIRED}, durable: true, arguments: {{x-queue-type: quorum}}}}
  - name: spring.quorum
    durable: true
    arguments: {{x-queue-type: quorum, x-message-ttl: {TTL}, x-dead-letter-exchange: {EXPIRED}}}
bindings:
  - {{source: {EXPIRED}, destination: {EXPIRED}, destination_type: queue, routing_key: ''}}
"""


def output(site: Site, instance: Application) -> str:
    log = site.out / f"{instance.name}.log"
    return log.read_text() if log.exists() else ""


def accepted_output(site: Site, instance: Application) -> str:
    """Is output for an instance that must never get a 406."""
    text = output(site, instance)
    refusals = REFUSAL.findall(text)
    assert not refusals, f"{instance.name} has got {refusals[0]}"
    return text


def require(condition: Callable[[], bool], what: str) -> None:
    if not wait(condition, WORK_LIMIT):
        raise TimeoutError(f"the deployment has waited in vain until {what}")


def await_work(site: Site, instance: Application, since: int = 0) -> None:
    """Waits until its output shows jobs of both queues. The flows would also count those of another instance."""
    require(lambda: all(f"done {kind}" in accepted_output(site, instance)[since:] for kind in KINDS), f"{instance.name} works")


def restart(site: Site, instance: Application) -> None:
    site.deploy(instance)
    await_work(site, instance, since=len(output(site, instance)))


def start_beside(site: Site, spring: Application, name: str, command: str) -> Application:
    """Starts another instance. It shares the flows, because either may do a job of the other."""
    instance = Application(name, command)
    instance.flows = spring.flows
    instance.start(site.machines["apps"], site.options.apps, site.out)
    site.afterwards.callback(instance.stop)
    return instance


def old_declarers(site: Site, kind: str) -> set[str]:
    """Returns the clients that declare the old arguments, as queues show names them."""
    queue = json.loads(site.machines["node1"].read(f"brokerctl queues show spring.{kind} --output json"))
    return {declarer["client_name"] for declarer in queue["former_declarers"]}


@event("a rolling deployment with new arguments", routine=False)
def deployment(site: Site) -> None:
    site.rest(False)
    spring = site.applications["Spring"]
    first, following = spring.command, f"RELEASE=next {spring.command}"
    site.machines["node1"].write("/root/spring.yaml", FILE)
    site.on("node1", f"""brokerctl definitions apply spring.yaml --vhost / --alter --yes
brokerctl queues alter spring.classic --argument x-message-ttl={TTL} --argument x-dead-letter-exchange={EXPIRED} --yes""")

    new = start_beside(site, spring, "Spring-next", following)
    await_work(site, new)
    restart(site, spring)  # an instance of the old release restarts, and declares after the new one
    for kind in KINDS:
        named = old_declarers(site, kind)
        assert named == {"spring-first"}, f"queues show names {named}"

    # The declarations have not changed the queues back: jobs that wait take the new route.
    before = len(output(site, new))
    for kind in KINDS:
        site.on("node1", f"brokerctl queues pause spring.{kind}")
        require(lambda: f"expired, and done {kind}" in accepted_output(site, new)[before:], f"a job of spring.{kind} expires")
        site.on("node1", f"brokerctl queues resume spring.{kind}")

    spring.command = following
    restart(site, spring)
    accepted_output(site, new)

    # This also shows that the site would have seen a refusal.
    for kind in KINDS:
        site.on("node1", f"brokerctl queues alter spring.{kind} --forget-former --yes")
    late = start_beside(site, spring, "Spring-late", first)
    require(lambda: REFUSAL.search(output(site, late)), "an old instance is refused")
    late.stop()
    new.stop()
