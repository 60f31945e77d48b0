"""Takes applications through routine operations, on brokerd and on RabbitMQ. It needs root.

Each broker and seed gets a site in namespaces of its own, and saves its results and logs in a
folder of --out. README.md in this folder describes the site.
"""
import argparse
import os
import random
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import deployment  # noqa: F401 (it registers its event)
import disasters  # noqa: F401 (it registers its events)
import packages
import report
from brokers import BROKERS
from events import EVENTS
from manual import REPOSITORY
from outages import OUTAGES
from staging_site import Site

WORK = REPOSITORY / "dist/staging"


def parse() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    routine = [name for name, event in EVENTS.items() if event.routine]
    parser = argparse.ArgumentParser(prog="test/staging/run", description=__doc__)
    add = parser.add_argument
    add("--brokers", nargs="+", choices=BROKERS, default=list(BROKERS), help="all by default")
    add("--seeds", nargs="+", type=int, default=[1], help="they choose the nodes and the order of the events")
    add("--events", nargs="+", choices=EVENTS, default=routine, help="by default, those of the manual's table")
    add("--outages", dest="events", action="store_const", const=OUTAGES, help="the cuts and pauses instead")
    add("--applications", nargs="+", metavar="NAME", help="run only these, such as pika")
    add("--frameworks", type=path, metavar="DIR", help="also run what test/clients/apps/install.sh has put there")
    add("--queue-type", choices=["classic", "quorum"], default="quorum", help="plain brokerd's default")
    add("--doctor", action="store_true", help="check what doctor says in each fault, which makes the faults longer")
    add("--jobs", type=int, default=3, help="sites that run at the same time")
    add("--patience", type=float, default=75, help="seconds after an event in which work must resume")
    add("--bin", type=path, default=REPOSITORY / "bin", help="folder with brokerd and brokerctl")
    add("--old-bin", type=path, help="the same before the upgrade; by default, the last release is built")
    add("--rabbitmq", type=path, default=packages.RABBITMQ_PREFIX, help="where RabbitMQ is, or is to be installed")
    add("--apps", type=path, default=WORK / "apps", help="the same for the applications")
    add("--out", type=path, default=WORK / "runs", help="folder for results and logs")
    add("--report", action="store_true", help="run nothing, and report the saved results")
    add("--update", action="store_true", help="write the tables of docs/downtime.md")
    add("--inside", type=path, help=argparse.SUPPRESS)  # the folder with the packages
    options = parser.parse_args()
    if options.doctor and options.brokers != ["brokerd"]:
        parser.error("--doctor needs --brokers brokerd")
    if options.update and options.events == OUTAGES:
        parser.error("the manual has no table for --outages")
    return options


def folder(options: argparse.Namespace, broker: str, seed: int) -> Path:
    return options.out / f"{broker}-{seed}"


def play(options: argparse.Namespace) -> None:
    """Runs one site. The caller has made its namespaces."""
    broker, seed = options.brokers[0], options.seeds[0]
    names = random.Random(seed).sample(options.events, len(options.events))
    names.sort(key=lambda name: (name != "upgrade", name in OUTAGES))  # all others must meet the new release
    site = Site(options, folder(options, broker, seed), BROKERS[broker])
    try:
        site.set_up()
        for name in names:
            site.random.seed(f"{seed} {name}")  # so that an event can be repeated alone
            site.play(EVENTS[name])
        site.finish()
    finally:
        site.save_logs()


def launch(options: argparse.Namespace, built: Path, broker: str, seed: int) -> None:
    """Runs play in new namespaces. All its processes and mounts end with it."""
    out = folder(options, broker, seed)
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir(parents=True)
    # The shell stays as process 1, to reap the services.
    init = 'mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /dev/shm && "$@"; exit'
    command = ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc",
               "bash", "-c", init, "-", sys.executable, "-Bu", *sys.argv,
               "--inside", str(built), "--brokers", broker, "--seeds", str(seed)]
    with open(out / "site.log", "w") as log:
        status = subprocess.run(command, stderr=log, check=False).returncode
    if status != 0:
        print(f"{out.name} has failed; {log.name} ends with:\n{Path(log.name).read_text()[-3000:]}")


def main() -> None:
    options = parse()
    if options.inside:
        play(options)
        return
    sites = [(broker, seed) for seed in options.seeds for broker in options.brokers]
    if not options.report:
        if os.geteuid() != 0:
            sys.exit("the staging site needs root")
        with tempfile.TemporaryDirectory() as built, ThreadPoolExecutor(options.jobs) as pool:
            packages.prepare(options, Path(built))
            list(pool.map(lambda site: launch(options, Path(built), *site), sites))
    runs = [report.Run.load(folder(options, *site), *site) for site in sites]
    titles = {name: event.title for name, event in EVENTS.items()}
    tables = report.tables(runs, titles)
    print(report.details(runs), tables, report.summary(runs), sep="\n\n")
    if options.update:
        report.update(REPOSITORY / "docs/downtime.md", tables)
    sys.exit("\n".join(report.failures(runs, untimed=OUTAGES)) or 0)


if __name__ == "__main__":
    main()
