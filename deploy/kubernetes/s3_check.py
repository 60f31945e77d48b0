"""Checks backups in object storage. The store is killed in the middle of one of --megabytes."""
import argparse
import os
import pathlib
import re
import subprocess

from sandbox import TOP, refused, run, spawn, step, until
from store import Store

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--megabytes", type=int, default=80)
megabytes = parser.parse_args().megabytes
SERIES = "s3://backups/shop/nightly"


def fill(queue, size):
    run("brokerctl", "perf", "-y", 0, "-C", size * 10, "-s", 100_000, "-c", 50, "--persistent", "--keep", "-u", queue, timeout=1800)


def objects(pattern):
    listing = store.request("GET", "")
    assert listing.returncode == 0, listing
    return [key for key in re.findall("<Key>(.*?)</Key>", listing.stdout) if re.search(pattern, key)]


def backup(*words):
    return subprocess.Popen(["brokerctl", "backup", *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def ends(process, code, text):
    """Checks how a command ends, and that its memory stays bounded."""
    output = process.stdout.read().strip()
    _, status, usage = os.wait4(process.pid, 0)
    memory = usage.ru_maxrss * 1024 // 10**6
    print(f"{memory} MB: {output}")
    assert os.waitstatus_to_exitcode(status) == code and text in output and "cannot be used" not in output and memory < 200


store = Store()
os.environ.update(store.environment, BROKERCTL_DATA_DIR=str(TOP / "data"))
spawn("brokerd", "brokerd", "--data-dir", TOP / "data")
run("brokerctl", "await_startup")
store.ready()

step("a series of backups, the first one without queues")
ends(backup("create", SERIES, "--keep=2"), 0, "0 messages to " + SERIES)
fill("small", 20)
for _ in range(2):
    ends(backup("create", SERIES, "--keep=2"), 0, "200 messages")
earlier = objects("SHA256SUMS")
assert len(earlier) == 2 == len(objects("backup.json")), objects("")
assert len({os.path.basename(key) for key in objects("/messages/")}) == 2, "the last backup is not incremental"
ends(backup("restore", SERIES, "--vhost=/", "--as=copy"), 0, "restored 1 queues with 200 messages")
run("brokerctl", "vhosts", "delete", "copy", "--yes")

step("the command of the systemd unit")
unit = (pathlib.Path(__file__).parent.parent / "brokerd-backup.service").read_text()
command = re.search("ExecStart=/usr/bin/(.*)", unit)[1].replace("/var/lib/brokerd", str(TOP / "data"))
assert "${BACKUP_TO}" in command
run("sh", "-c", command, env=os.environ | {"BACKUP_TO": "s3://backups/timer"})
earlier += objects("^timer/.*SHA256SUMS")
assert len(earlier) == 3

step("mistakes")
refused("not empty", "brokerctl", "backup", "create", SERIES)
refused("does not exist", "brokerctl", "backup", "create", "s3://missing/x")
assert refused("does not exist", "brokerctl", "backup", "verify", "s3://backups/shop/night") == 66
for text, wrong in ("signature", {"AWS_SECRET_ACCESS_KEY": "wrong"}), ("no keys", {"AWS_ACCESS_KEY_ID": ""}), ("certificate", {"AWS_CA_BUNDLE": ""}):
    refused(text, "brokerctl", "backup", "create", SERIES, "--keep=1", env=os.environ | wrong)

step(f"the store is killed during a backup of {megabytes} MB")
fill("large", megabytes)
interrupted = backup("create", SERIES, "--keep=1", f"--rate={megabytes // 10}MB")
counters = pathlib.Path(f"/proc/{interrupted.pid}/io")
until("half of the backup", lambda: int(re.search(r"wchar: (\d+)", counters.read_text())[1]) > megabytes * 10**6 // 2, limit=1800)
store.process.kill()
store.process.wait()
ends(interrupted, 74, "object storage at 127.0.0.1")
store.start()
store.ready()
assert objects("SHA256SUMS") == earlier
for place in SERIES, "s3://backups/" + os.path.dirname(earlier[0]):
    ends(backup("verify", place), 0, "is whole: 1 queues with 200 messages")

step("the next backup is complete")
everything = f"2 queues with {200 + megabytes * 10} messages"
ends(backup("create", SERIES, "--keep=1"), 0, everything)
ends(backup("restore", SERIES, "--vhost=/", "--as=copy"), 0, everything)
last, = objects("^shop/.*SHA256SUMS")
store.request("DELETE", "/" + objects(os.path.dirname(last) + "/messages/")[0])
ends(backup("verify", SERIES), 65, "is missing")
step("ok")
