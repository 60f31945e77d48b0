"""How an operator does each chore: by the manual on brokerd, and with RabbitMQ's tools otherwise."""
import json
import re
from pathlib import Path

from applications import PASSWORD, USER
from manual import NODES, blocks
from staging_site import Site

NODE_RECIPES, CREDENTIALS = "nodes.md", "certificates-and-passwords.md"
CRASH = re.compile(r"(?m)^(?:panic:|fatal error:|.*\binternal error\b).*")


class Brokerd:
    unit = "brokerd"
    healthy = "until brokerctl health; do sleep 1; done"

    def __init__(self, site: Site) -> None:
        self.site = site

    def set_up(self) -> None:
        for section in ("Start", "A client", "The management UI", "Backup", "Undo"):
            self.site.follow("three-nodes.md", section, quorum=self.site.options.queue_type)
        self.site.follow("production.md", "A load balancer")
        self.site.on("node1", f"""echo {PASSWORD} | brokerctl users create {USER} --tags monitoring --new-password-file -
brokerctl permissions set {USER}""")

    def stop(self, node: str) -> None:
        self.site.on(node, f"systemctl stop {self.unit}")

    def start(self, node: str) -> None:
        self.site.on(node, f"systemctl start {self.unit}\n{self.healthy}")

    def signal(self, node: str, name: str) -> None:
        self.site.on(node, f"kill -s {name} -- -$(cat /run/{self.unit}.pid)")

    def drain_and_restart(self, node: str) -> None:
        self.site.follow(NODE_RECIPES, "Restart a node", node2=node)

    def reboot(self, order: tuple[str, ...]) -> None:
        self.site.follow(NODE_RECIPES, "Reboot all nodes", order)

    def upgrade(self, order: tuple[str, ...]) -> None:
        self.site.follow("upgrading.md", "Upgrading", order)
        self.site.follow("upgrading.md", "Finish the upgrade")

    def add_node4(self) -> None:
        self.site.follow(NODE_RECIPES, "Add a node")

    def retire_node4(self) -> None:
        self.site.follow(NODE_RECIPES, "Retire a node")

    def replace(self, node: str) -> None:
        self.site.follow(NODE_RECIPES, "Replace a lost node", node3=node)

    def readdress(self, node: str) -> None:
        stop, start, reload = blocks(NODE_RECIPES, "Change a node's address")
        self.site.type(stop, node2=node)
        self.site.machines.readdress(node)
        self.site.type(start, node2=node)
        self.site.type(reload)

    def renew_certificates(self) -> None:
        self.site.follow(CREDENTIALS, "Renew certificates")

    def add_second_user(self) -> None:
        self.site.type(blocks(CREDENTIALS, "Change a password")[0])

    def lock_first_user(self) -> None:
        self.site.type(blocks(CREDENTIALS, "Change a password")[1])

    def logs(self) -> str:
        files = [Path(f"{machine.root}/var/log/{self.unit}.log") for machine in self.site.made]
        return "".join(file.read_text(errors="replace") for file in files if file.exists())

    def check(self) -> None:
        """Logs in to the management UI through nginx, as a browser does, and looks for crashes."""
        self.site.on("apps", """ask() { curl -fsS --cacert broker.pem -b jar -c jar -H 'X-Brokerd-Page: 1' -H 'Origin: https://broker' "$@"; }
ask https://broker/api/brokerd/session --json '{"user": "ops", "password": "change-me-too"}'
ask https://broker/api/whoami""")
        crashes = CRASH.findall(self.logs())
        assert not crashes, crashes


# With default_queue_type = quorum, RabbitMQ would refuse MQTT subscribers with clean sessions.
RABBITMQ_CONF = """listeners.ssl.default = 5671
mqtt.listeners.ssl.default = 8883
stream.listeners.ssl.default = 5551
management.ssl.port = 15672
management.tcp.port = 15680
ssl_options.certfile = /etc/brokerd/node.pem
ssl_options.keyfile = /etc/brokerd/node-key.pem
management.ssl.certfile = /etc/brokerd/node.pem
management.ssl.keyfile = /etc/brokerd/node-key.pem
proxy_protocol = true
mqtt.proxy_protocol = true
log.console = true
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@node1
cluster_formation.classic_config.nodes.2 = rabbit@node2
cluster_formation.classic_config.nodes.3 = rabbit@node3
"""
# Each start of rabbitmqctl costs over a second of CPU time.
LOCAL_HTTP = "curl -fsS -u guest:guest http://localhost:15680"
TOOLS = ("rabbitmqctl", "rabbitmq-queues", "rabbitmq-streams", "rabbitmq-upgrade")


class RabbitMQMode(Brokerd):
    """brokerd with RabbitMQ's configuration and commands. Certificates and proxies follow the manual."""

    unit = "rabbitmq-server"
    ready = "/api/health/checks/ready-to-serve-clients"
    # RabbitMQ's unit restarts a node whose start has failed, which the machines' systemctl does not.
    healthy = f"""until ss -Hltn sport = 5671 | grep -q .; do sleep 1; systemctl start {unit}; done
until {LOCAL_HTTP}{ready}; do sleep 1; done"""
    drain = "rabbitmq-upgrade await_online_quorum_plus_one\nrabbitmq-upgrade drain"
    forget = "rabbitmqctl forget_cluster_node --force"  # brokerd deletes no classic queue unasked

    def program(self, name: str) -> str:
        """Returns the shell commands that run one of RabbitMQ's programs."""
        return f"exec -a {name} /usr/bin/{'brokerd' if name == self.unit else 'brokerctl'}"

    def install(self, node: str) -> None:
        """Sets up the service on a machine that has the package and its certificate."""
        machine = self.site.machines[node]
        self.site.on(node, "rm -rf /{etc,var/lib,var/log}/rabbitmq")  # the host may have a RabbitMQ
        for name in (self.unit, *TOOLS):
            script = f'#!/bin/bash\nexport HOME=/var/lib/rabbitmq LANG=C.UTF-8\n{self.program(name)} "$@"\n'
            machine.write(f"/usr/local/bin/{name}", script, 0o755)
        machine.write(f"/usr/lib/systemd/system/{self.unit}.service",
                      f"[Service]\nUser=brokerd\nLimitNOFILE=16384\nExecStart=/usr/local/bin/{self.unit}\n")
        machine.write("/etc/rabbitmq/rabbitmq.conf", RABBITMQ_CONF)
        machine.write("/etc/rabbitmq/enabled_plugins", "[rabbitmq_management,rabbitmq_mqtt,rabbitmq_stream].\n")
        machine.write("/var/lib/rabbitmq/.erlang.cookie", "ACOOKIEFORTHESTAGINGSITE", 0o600)
        self.site.on(node, "mkdir /var/log/rabbitmq && chown -R brokerd /{etc,var/lib,var/log}/rabbitmq /etc/brokerd/*.pem")

    def add_user(self, name: str, password: str, tag: str = "") -> None:
        user = {"password": password, "tags": tag}
        permissions = dict.fromkeys(("configure", "write", "read"), ".*")
        for path, body in (("users", user), ("permissions/%2F", permissions)):
            self.site.on("node1", f"{LOCAL_HTTP}/api/{path}/{name} -X PUT --json '{json.dumps(body)}'")

    def start_all(self, order: tuple[str, ...]) -> None:
        for script in (f"systemctl start {self.unit}", self.healthy):
            for node in order:
                self.site.on(node, script)
        self.site.on("node1", "rabbitmqctl await_online_nodes 3")

    def set_up(self) -> None:
        for node in NODES:
            self.install(node)
        self.start_all(NODES)
        self.add_user("ops", "change-me-too", "administrator")
        self.add_user("shop", "change-me")
        self.add_user(USER, PASSWORD, "monitoring")
        _, trust, balancer, _ = blocks("production.md", "A load balancer")
        # RabbitMQ's health check needs a login, and its stream listener takes no PROXY header.
        check = f'{self.ready}\n  http-check send hdr Authorization "Basic $(printf ops:change-me-too | base64)"'
        script = balancer.script.replace("/health/ready", check).replace(":5551 send-proxy-v2", ":5551")
        self.site.type(trust)
        self.site.on("broker", script)

    def drain_and_restart(self, node: str) -> None:
        self.site.on(node, self.drain)
        self.stop(node)
        self.start(node)

    def reboot(self, order: tuple[str, ...]) -> None:
        for node in order:
            self.stop(node)
        self.start_all(order)

    def upgrade(self, order: tuple[str, ...]) -> None:
        for node in order:
            self.site.on(node, "dpkg -i brokerd.deb")
            self.drain_and_restart(node)
        self.site.on("node1", "rabbitmq-queues rebalance all")
        self.finish_upgrade()

    def finish_upgrade(self) -> None:
        self.site.on("node1", "brokerctl --data-dir /var/lib/rabbitmq/mnesia/rabbit@node1/brokerd upgrade finish")

    def join(self, node: str) -> None:
        self.site.on(node, "dpkg -i brokerd.deb\ncp ca.pem node.pem node-key.pem /etc/brokerd/")
        self.install(node)
        if node not in NODES:
            self.site.on(node, f"echo cluster_formation.classic_config.nodes.4 = rabbit@{node} >>/etc/rabbitmq/rabbitmq.conf")
        self.start(node)

    def add_node4(self) -> None:
        certificate, _, balancer = blocks(NODE_RECIPES, "Add a node")
        self.site.type(certificate)
        self.join("node4")
        self.site.on("node4", "rabbitmq-queues grow rabbit@node4 all\nrabbitmq-queues rebalance all")
        self.site.type(balancer)

    def retire_node4(self) -> None:
        self.site.on("node4", self.drain)
        self.stop("node4")
        self.site.on("node1", f"{self.forget} rabbit@node4")
        self.site.type(blocks(NODE_RECIPES, "Retire a node")[-1])

    def replace(self, node: str) -> None:
        _, certificate, _, balancer = blocks(NODE_RECIPES, "Replace a lost node")
        # RabbitMQ refuses until it has noticed the loss.
        self.site.on("node1", f"until {self.forget} rabbit@{node}; do sleep 5; done")
        self.site.type(certificate, node3=node)
        self.join(node)
        self.replicate_to(node)
        self.site.type(balancer)

    def replicate_to(self, node: str) -> None:
        """brokerd replaces lost replicas by itself."""

    def readdress(self, node: str) -> None:
        self.site.on(node, self.drain)
        self.stop(node)
        self.site.machines.readdress(node)
        self.start(node)
        self.site.type(blocks(NODE_RECIPES, "Change a node's address")[-1])

    def add_second_user(self) -> None:
        self.add_user("shop2", "change-me-next")

    def lock_first_user(self) -> None:
        self.site.on("node1", """rabbitmqctl change_password shop $(openssl rand -hex 16)
rabbitmqctl close_all_user_connections shop locked""")


class RabbitMQ(RabbitMQMode):
    """RabbitMQ itself. Its upgrade is the same procedure without a change of the release."""

    forget = "rabbitmqctl forget_cluster_node"

    def program(self, name: str) -> str:
        prefix = self.site.options.rabbitmq
        # More schedulers, or ones that spin while they wait, would take the processors from the other nodes.
        return f"""export PATH={prefix}/bin:$PATH ERL_FLAGS='+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none'
export RABBITMQ_CONFIG_FILE=/etc/rabbitmq/rabbitmq.conf RABBITMQ_ENABLED_PLUGINS_FILE=/etc/rabbitmq/enabled_plugins
export RABBITMQ_MNESIA_BASE=/var/lib/rabbitmq/mnesia RABBITMQ_LOG_BASE=/var/log/rabbitmq
exec {prefix}/lib/rabbitmq/sbin/{name}"""

    def install(self, node: str) -> None:
        super().install(node)
        # The programs may be in root's home. This changes only the machine's view of it.
        self.site.on(node, f"chmod o+x {' '.join(map(str, self.site.options.rabbitmq.parents))}")

    def stop(self, node: str) -> None:
        """Stops the node as RabbitMQ's own unit does, and kills it if that hangs."""
        self.site.on(node, f"timeout 90 rabbitmqctl shutdown || kill -s KILL -- -$(cat /run/{self.unit}.pid)")
        super().stop(node)

    def finish_upgrade(self) -> None:
        self.site.on("node1", "rabbitmqctl enable_feature_flag all")

    def replicate_to(self, node: str) -> None:
        self.site.on(node, f"rabbitmq-queues grow rabbit@{node} all")
        if "stream" in self.site.applications:
            self.site.on(node, f"until rabbitmq-streams add_replica clicks rabbit@{node}; do sleep 5; done")

    def renew_certificates(self) -> None:
        super().renew_certificates()
        self.site.on("node1", "rabbitmqctl eval 'rpc:multicall(ssl, clear_pem_cache, []).'")

    def check(self) -> None:
        """RabbitMQ's UI has no session of its own, so the monitor has shown that it works."""


BROKERS: dict[str, type[Brokerd]] = {"brokerd": Brokerd, "rabbitmq-mode": RabbitMQMode, "rabbitmq": RabbitMQ}
