"""Types what the documents say, on machines that have nothing but the package, and looks at what the package leaves there. check.sh starts it."""
import os
import re
import shlex
import shutil
import sys
import time

from machine import Network, run
from manual import REPOSITORY, blocks, text_of

views, package = sys.argv[1:3]


def follow(document, home, section=None):
    """Types a document, or one section. A block that names no machine is for the one called home."""
    begin = time.monotonic()
    before = ""
    for block in blocks(document, section):
        if block.heading != before and block.heading in accidents:
            accidents[block.heading]()
        before = block.heading
        lines = block.script.splitlines()
        for name in block.machines(home):
            print(f"== {document}, {block.heading}, on {name}", flush=True)
            machines[name].type(block.script)
            if block.output:  # the reader is told to repeat a get
                gets = "".join(line + "\n" for line in lines if "queues get" in line)
                machines[name].until(f'{gets}[ "$({lines[-1]})" = {shlex.quote(block.output)} ]', f"the output of {lines[-1]}")
    print(f"== {document} took {time.monotonic() - begin:.0f} s", flush=True)


def add_machine(name):
    shutil.copy(package, f"{machines.add(name).root}/root/brokerd.deb")


def lose(*names):
    """Takes machines away for ever."""
    for name in names:
        machines[name].power_off()
        machines["node1"].until(f"! brokerctl nodes list --output csv --columns name,state | grep {name},running", f"{name} is missed")


def lose_disks() -> None:
    for name in ("node1", "node2", "node3"):
        machines[name].type("systemctl stop brokerd && rm -r /var/lib/brokerd/*")


def upgrade_beside_loss():
    """Loses node3. An upgrade of node2 leaves it running then, because the majority needs it."""
    lose("node3")
    machines["node2"].until("! brokerctl check_if_node_is_quorum_critical", "node3 is missed")
    machines["node2"].type("""before=$(cat /run/brokerd.pid)
BROKERD_UPGRADE_WAIT=2s dpkg -i brokerd.deb 2>&1 | tee upgrade
grep 'NOT restarted' upgrade
[ "$(cat /run/brokerd.pid)" = "$before" ]
until brokerctl health --local; do sleep 0.2; done""")
    machines["node1"].until("brokerctl await_online_nodes 2", "the return of node2")
    add_machine("node3")


def check_package(m):
    """Looks at what the package has made of a machine, and upgrades and removes it."""
    m.type("""brokerd version | grep 'commit [0-9a-f]\\{12\\}'
[ "$(stat -c '%U %a' /var/lib/brokerd)" = 'brokerd 750' ]
[ "$(stat -c '%G %a' /etc/brokerd/brokerd.yaml)" = 'brokerd 640' ]
for page in man8/brokerd.8 man5/brokerd.yaml.5 man1/brokerctl.1; do zcat /usr/share/man/$page.gz | grep '^\\.TH'; done
source /usr/share/bash-completion/completions/brokerctl
! command -v systemd-analyze || systemd-analyze verify --man=no /usr/lib/systemd/system/brokerd{.service,-backup.service,-backup.timer}""")

    print("== upgrade and remove", flush=True)
    kept = "brokerctl queues peek hello | grep 'a pair of shoes'"
    m.type(f"""sed -i 's/^#  level: info/  level: debug/' /etc/brokerd/brokerd.yaml
before=$(cat /run/brokerd.pid)
dpkg -i brokerd.deb 2>&1 | tee upgrade
grep 'the node is drained' upgrade
[ "$(cat /run/brokerd.pid)" != "$before" ]
grep '^  level: debug' /etc/brokerd/brokerd.yaml
until brokerctl health; do sleep 0.2; done
{kept}
dpkg -r brokerd
[ ! -e /usr/bin/brokerd ] && [ ! -e "/proc/$(cat /run/brokerd.pid)/exe" ] && [ -e /etc/brokerd/brokerd.yaml ]
dpkg -P brokerd
[ ! -e /etc/brokerd/brokerd.yaml ]""")

    print("== the same by rpm, with the data that are there", flush=True)
    rpm = "rpm --force-debian --nodeps"  # Debian's rpm knows nothing of what dpkg has installed
    m.type(f"""{rpm} -i brokerd.amd64.rpm
systemctl enable --now brokerd
until brokerctl health; do sleep 0.2; done
{kept}
before=$(cat /run/brokerd.pid)
{rpm} -U --force brokerd.amd64.rpm
[ "$(cat /run/brokerd.pid)" != "$before" ]
until brokerctl health; do sleep 0.2; done
{rpm} -e brokerd
[ ! -e /usr/bin/brokerd ] && [ ! -e "/proc/$(cat /run/brokerd.pid)/exe" ] && [ -n "$(ls /var/lib/brokerd)" ]""")


def check_arm64(m):
    """Runs the programs for another processor, without the package."""
    print("== arm64", flush=True)
    m.type("""mkdir arm64
tar -C arm64 -xzf brokerd.arm64.tar.gz
qemu-aarch64-static arm64/brokerd version | grep linux/arm64
qemu-aarch64-static arm64/brokerd --data-dir arm64/data >/var/log/brokerd.log 2>&1 &
ctl='qemu-aarch64-static arm64/brokerctl --data-dir arm64/data'
until $ctl health; do sleep 0.5; done
$ctl queues declare orders
$ctl queues publish orders 'a pair of shoes' --persistent
$ctl queues peek orders | grep 'a pair of shoes'
kill $!
wait $!""")


def fill_disk():
    """Gives node1 a small disk, and has a queue without consumers fill it."""
    m = machines["node1"]
    m.type("systemctl stop brokerd && mv /var/lib/brokerd /var/lib/brokerd.moved")
    os.mkdir(f"{m.root}/var/lib/brokerd")
    run("mount", "-t", "tmpfs", "-o", "size=700m", "tmpfs", f"{m.root}/var/lib/brokerd")
    m.type("""cp -a /var/lib/brokerd.moved/. /var/lib/brokerd
chown brokerd /var/lib/brokerd
systemctl start brokerd
until brokerctl health; do sleep 0.2; done
brokerctl queues declare backlog --type classic --leader node1
setsid brokerctl perf --uri amqp://ops:change-me-too@127.0.0.1:5672/ -u backlog -p -y 0 -s 1000000 --persistent -C 1000 >/dev/null 2>&1 &""")
    m.until("! brokerctl health --local", "a full disk")
    m.type("kill $(pidof brokerctl)")


def run_rabbit():
    """Starts RabbitMQ, with an administrator and with messages in a queue."""
    m = machines["rabbit"]
    m.type("""echo '[rabbitmq_management].' >/etc/rabbitmq/enabled_plugins
systemctl start rabbitmq-server
dpkg --extract brokerd.deb unpacked
until rabbitmqctl await_startup; do sleep 0.5; done
rabbitmqctl add_user admin secret-of-admin
rabbitmqctl set_user_tags admin administrator
unpacked/usr/bin/brokerctl perf -u invoices -y 0 -C 1000 --persistent --keep""")


def check_recipes(mark):
    """Checks that no guide has undone an earlier one. mark makes the messages of this round distinct."""
    print("== the earlier recipes still work", flush=True)
    m = machines["node1"]
    m.type(f"""brokerctl queues purge orders --yes
brokerctl queues publish orders {mark} --persistent --property message_id={mark}
brokerctl queues publish --exchange later --routing-key remind {mark} --persistent --header x-delay=100
for _ in 1 2; do brokerctl queues publish payments {mark} --property message_id={mark}; done
[ "$(brokerctl queues peek payments --columns body | grep -c {mark})" = 1 ]
brokerctl policies effective orders | grep delayed-retry-min
brokerctl backup verify /var/backups/brokerd""")
    m.until(f"brokerctl queues get orders; brokerctl queues peek orders.dead | grep {mark}", "a dead letter")
    m.until(f"brokerctl queues peek reminders | grep {mark}", "a delayed message")
    m.until(f"brokerctl messages history --message-id {mark} | grep dead-lettered", "its history")
    m.until("curl -f --cacert /etc/brokerd/ca.pem -u ops:change-me-too https://broker:15672/api/overview", "a login through the load balancer")
    for node in ("node1", "node2", "node3"):  # replaced certificates must keep the balancer's name
        machines[node].type("openssl verify -CAfile /etc/brokerd/ca.pem -verify_hostname broker /etc/brokerd/node.pem")
    m.until("SSL_CERT_FILE=/etc/brokerd/ca.pem brokerctl perf --uri amqps://ops:change-me-too@broker:5671/ --persistent -c 10 -C 100 --verify",
            "messages through the load balancer")


def check_client(m):
    """Runs the program of getting-started.md, and returns the message that it takes."""
    m.write("/root/client.py", re.search(r"(?s)```python\n(.*?)```", text_of("getting-started.md"))[1])
    assert m.read("/usr/bin/python3 client.py") == "a pair of shoes\na hat"
    m.type("brokerctl queues publish hello 'a pair of shoes' --persistent")


def check_pipeline(m):
    """Types the pipelines of two teams. Their files are the examples."""
    shutil.copytree(REPOSITORY / "examples/topology", f"{m.root}/root/examples/topology")
    shutil.copy(REPOSITORY / "examples/shop.yaml", f"{m.root}/root/examples")
    follow("topology.md", m.name, "Topology from files")
    m.type("""brokerctl queues show invoices --vhost shop | grep 86400000
brokerctl queues show billing --vhost shop
brokerctl vhosts delete shop --yes""")


def checklist():
    """Returns the guides that the steps of the production checklist link to, in their order."""
    steps = re.search(r"(?ms)^1\. .*?\n\n", text_of("production.md"))[0]
    return list(dict.fromkeys(re.findall(r"\]\(([\w-]+\.md)", steps)))


# What has happened when somebody turns to a section.
accidents = {
    "Plan": run_rabbit,
    "All disks are lost": lose_disks,
    "A disk is full": fill_disk,
    "Replace a lost node": upgrade_beside_loss,
    "Grow or move a disk": lambda: machines["node2"].type("mount -t tmpfs tmpfs /mnt"),
    "Withdraw the old CA": lambda: follow("certificates-and-passwords.md", "node1", "Renew certificates"),
    "A majority is permanently lost": lambda: lose("node2", "node3"),
    "Messages were deleted": lambda: machines["node1"].type("brokerctl queues purge orders --yes"),
}

# The documents in the order in which they build on each other, and where they are typed if they do not say it.
documents = [(d, "alone") for d in ("getting-started.md", "retries.md")] + [(d, "node1") for d in ("three-nodes.md", "production.md", *checklist())]
documents = [(d, home) for d, home in documents if d in os.environ.get("DOCS", d).split()]
machines = Network(views)
try:
    for name in ("alone", "rabbit", "node1", "node2", "node3", "node4", "broker", "workstation"):
        add_machine(name)
    for other in ("amd64.rpm", "arm64.tar.gz"):
        shutil.copy(re.sub("amd64.deb$", other, package), f"{machines['alone'].root}/root/brokerd.{other}")
    for document, home in documents:
        follow(document, home)
        if document == "getting-started.md":
            check_client(machines[home])
        if (document, home) == ("retries.md", "alone"):
            check_package(machines[home])
            check_arm64(machines[home])
        if document == "three-nodes.md":
            machines["workstation"].type("cd / && brokerctl queues show hello")
            check_pipeline(machines["workstation"])
        if document == "from-rabbitmq.md":
            machines["node2"].type("brokerctl queues list --output csv --columns name,type,messages | grep invoices,quorum,1000")
        if document == "upgrading.md":
            check_recipes("upgraded")
        if document == "runbook.md":
            machines[home].until("brokerctl queues peek orders | grep shoes", "the return of the purged messages")
            check_recipes("recovered")
    print("== ok")
except BaseException:
    for m in machines.values():
        m.log()
    raise
