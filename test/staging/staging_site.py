"""A site: three nodes, a load balancer and a machine with applications."""
from __future__ import annotations

import random
import re
import shutil
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import doctor
from applications import PASSWORD, TRUST, Application, frameworks, libraries
from flow import Flow
from machine import Machine, Network, run
from manual import NODES, Block, blocks
from report import Outcome, Run

if TYPE_CHECKING:
    from brokers import Brokerd
    from events import Event

WORK_LIMIT = 300  # seconds after which a run gives up on work that it needs
START_LIMITS = (75, 150, WORK_LIMIT)  # seconds for each attempt to start an application
# A client whose machine at the other end has vanished waits for two heartbeats of 60 s. It must get
# that time also on a broker whose operator is done sooner.
SILENCE_LIMIT = 135
RESTING = re.compile("/(idle|blocked)_")  # these flows do nothing while /run/event exists


def wait(condition: Callable[[], bool], limit: float) -> bool:
    end = time.monotonic() + limit
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.25)
    return True


class Site:
    """Between two events, node1 to node3 are healthy, and all applications work."""

    def __init__(self, options: Namespace, out: Path, broker: type[Brokerd]) -> None:
        self.options, self.out = options, out
        self.random = random.Random()
        self.machines = Network("/dev/shm")
        self.made: list[Machine] = []  # including those that were replaced
        self.broker = broker(self)
        self.package = "old.deb" if "upgrade" in options.events else "new.deb"
        known = libraries() + (frameworks(options.frameworks) if options.frameworks else [])
        by_name = {application.name: application for application in known}
        self.applications: dict[str, Application] = {}
        self.flows: dict[str, Flow] = {}
        for name in options.applications or by_name:
            self.add(by_name[name])
        self.run = Run(options.brokers[0], options.seeds[0])
        self.periods: list[tuple[Outcome, float, float]] = []  # in which each outcome's jobs were sent
        self.began = 0.0  # when the present event did
        self.afterwards = ExitStack()  # what an event undoes once work has resumed

    def add(self, application: Application) -> None:
        """Makes an application's flows count from now on. It does not start it."""
        self.applications[application.name] = application
        self.flows |= {f"{application.name}/{name}": flow for name, flow in application.flows.items()}

    def say(self, text: str) -> None:
        for stream in (sys.stdout, sys.stderr):
            stream.write(f"{time.strftime('%T')} {self.out.name}: {text}\n")

    def add_machine(self, name: str) -> Machine:
        """Makes an empty machine with brokerd.deb, in place of any earlier one of that name."""
        machine = self.machines.add(name)
        self.made.append(machine)
        for folder in (self.options.inside, self.options.apps, self.options.frameworks, self.options.rabbitmq):
            if folder and folder.exists():
                run("mount", "--mkdir", "--bind", "-o", "ro", folder, f"{machine.root}{folder}")
        self.offer_package(name)
        return machine

    def offer_package(self, name: str) -> None:
        self.on(name, f"ln -sf {self.options.inside / self.package} brokerd.deb")

    def on(self, name: str, script: str) -> None:
        """Runs a script as root on a machine. The script and its output go to site.log."""
        sys.stderr.write(f"{time.strftime('%T')} {name}# {script.strip()}\n")
        self.machines[name].type(script, stdout=sys.stderr, start_new_session=True)  # as a login has

    def type(self, block: Block, nodes: tuple[str, ...] = NODES, **names: str) -> None:
        """Runs a block of the manual. nodes stands for "each node", and names replaces words."""
        block = block.renamed(names)
        for name in block.machines(nodes[0], nodes):
            self.on(name, block.script)

    def follow(self, document: str, section: str, nodes: tuple[str, ...] = NODES, **names: str) -> None:
        for block in blocks(document, section):
            self.type(block, nodes, **names)

    def set_up(self) -> None:
        for name in (*NODES, "broker", "apps"):
            self.add_machine(name)
        self.follow("three-nodes.md", "Certificates")
        self.broker.set_up()
        self.follow("production.md", "The management UI behind nginx")
        if self.options.frameworks:
            self.on("node1", "brokerctl queues declare jms-queue && brokerctl queues declare jms-transaction")
        self.trust("tls/ca.pem")
        self.deploy(*self.applications.values())
        self.say(f"{len(self.flows)} flows work")

    def trust(self, file: str) -> None:
        """Gives the CAs in a file of node1, and nginx's certificate, to applications that start later."""
        self.on("node1", f"scp {file} apps:{TRUST}.pem")
        self.on("broker", "scp /etc/ssl/broker.pem apps:/root/")
        self.on("apps", f"""rm -f {TRUST}.p12 ca-*
csplit -szf ca- {TRUST}.pem /BEGIN/ '{{*}}'
for ca in ca-*; do
    keytool -J-XX:TieredStopAtLevel=1 -importcert -noprompt -alias $ca -file $ca -keystore {TRUST}.p12 -storepass {PASSWORD}
done
cat broker.pem >>{TRUST}.pem""")

    def deploy(self, *applications: Application) -> None:
        """Starts or restarts applications, and waits until they work.

        A library's recovery does not cover its start, which can time out on a busy machine.
        """
        for limit in START_LIMITS:
            for application in applications:
                application.stop()
                application.start(self.machines["apps"], self.options.apps, self.out)
            stuck = self.stuck([f"{a.name}/{flow}" for a in applications for flow in a.flows], limit)
            if not stuck:
                return
            self.say(f"these flows have not started: {stuck}")
            applications = tuple({self.owner(name) for name in stuck})
        raise TimeoutError("applications do not start")

    def complete(self, program: Application) -> None:
        """Runs a program without flows to its end."""
        program.start(self.machines["apps"], self.options.apps, self.out)
        if not wait(program.exited, WORK_LIMIT):
            raise TimeoutError(f"{program.name} does not end")

    def owner(self, flow: str) -> Application:
        return self.applications[flow.split("/")[0]]

    def stuck(self, names: list[str], limit: float) -> list[str]:
        """Waits until these flows do new jobs, and returns those that do not."""
        since = time.monotonic()
        wait(lambda: all(self.flows[name].resumed(since) or self.owner(name).exited() for name in names), limit)
        return [name for name in names if not self.flows[name].resumed(since)]

    def require_work(self, names: list[str]) -> None:
        stuck = self.stuck(names, WORK_LIMIT)
        if stuck:
            raise TimeoutError(f"these flows do not work: {stuck}")

    def rest(self, resting: bool) -> None:
        """Makes the idle publishers idle and blocks the blocked workers, or lets them go on."""
        self.on("apps", "touch /run/event" if resting else "rm -f /run/event")

    def diagnose(self, cause: str, absent: tuple[str, ...] = ()) -> None:
        """With --doctor, asks the nodes that are not absent; see doctor.mistake."""
        if not self.options.doctor:
            return
        for node in (node for node in NODES if node not in absent):
            findings = doctor.ask(self.machines[node])
            sys.stderr.writelines(f"{time.strftime('%T')} doctor on {node}: {f.severity} {f.text}\n" for f in findings)
            mistake = doctor.mistake(findings, cause)
            if mistake:
                self.say(f"doctor on {node}: {mistake}")
                self.run.mistakes.append(mistake)

    def begin(self) -> None:
        """Starts the measurement. An event calls it again to leave out its preparations."""
        self.began = time.monotonic()
        self.rest(True)
        time.sleep(1.5)  # each blocked worker gets a job to hold

    def play(self, event: Event) -> None:
        self.say(event.name)
        with self.afterwards:
            self.begin()
            event.happen(self)
            self.rest(False)
            over = time.monotonic()
            stuck = self.stuck(list(self.flows), max(self.options.patience, self.began + SILENCE_LIMIT - over))
            end = time.monotonic()
        outcomes = [
            Outcome(event.name, name, resumed=name not in stuck, duplicates=flow.duplicates(self.began, end),
                    pause=round(flow.pause(over if RESTING.search(name) else self.began, end), 2),
                    safe=flow.safe and not event.excuses(name))
            for name, flow in self.flows.items()]
        self.run.outcomes += outcomes
        self.say(f"{event.name} took {over - self.began:.0f} s, and {end - over:.0f} s to resume; stuck: {stuck}")

        # An operator would restart what is stuck. What waits in its queues is not lost.
        self.deploy(*{self.owner(name) for name in stuck})
        helped = time.monotonic()
        self.periods += [(outcome, self.began, helped if outcome.safe else end) for outcome in outcomes]
        self.count_losses()
        self.run.save(self.out)

    def count_losses(self) -> int:
        """Counts anew for all events, because a job may still arrive. It returns those of safe flows."""
        for outcome, begin, end in self.periods:
            outcome.lost = self.flows[outcome.flow].missing(begin, end)
        return sum(outcome.lost for outcome in self.run.outcomes if outcome.safe)

    def finish(self) -> None:
        self.require_work(list(self.flows))
        wait(lambda: self.count_losses() == 0, self.options.patience)
        self.run.save(self.out)
        self.broker.check()
        self.run.complete = True
        self.run.save(self.out)

    def save_logs(self) -> None:
        for machine in self.made:
            for service in (self.broker.unit, "haproxy"):
                log = Path(f"{machine.root}/var/log/{service}.log")
                if log.exists():
                    shutil.copy(log, self.out / f"{machine.name}-{machine.address}.log")
