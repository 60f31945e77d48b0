"""Runs RabbitMQ mode with the names, settings, probes and hooks that RabbitMQ's operators, KEDA and
the CloudPirates chart use. The pods are processes; no operator runs."""
import base64
import hashlib
import json
import shutil
import socket
import ssl
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from sandbox import TOP, Network, attempt, background, certificate, listens, names, refused, run, spawn, step, until, write

PLUGINS = ["rabbitmq_peer_discovery_k8s", "rabbitmq_prometheus", "rabbitmq_management"]
BY_ORDINAL = {"cluster_formation.peer_discovery_backend": "rabbit_peer_discovery_k8s", "cluster_formation.k8s.host": "kubernetes.default"}
HINT = "cluster_formation.target_cluster_size_hint"
STOP_HOOK = "; ".join(f"rabbitmq-upgrade {c} -t 604800" for c in ("await_online_quorum_plus_one", "await_online_synchronized_mirror", "drain"))
SIZE_PROBE = "rabbitmqctl", "eval", "rabbit_nodes:reached_target_cluster_size()."


class Pod:
    def __init__(self, cluster, number, settings):
        self.name, self.network = f"{cluster}-server-{number}", Network()
        self.home, service = TOP / self.name, f"{cluster}-nodes.shop"
        self.host = f"{self.name}.{service}"
        names[self.host] = [self.network.address]
        names[service] = names.get(service, []) + names[self.host]
        settings = settings | {"default_user": "admin", "default_pass": "secret"}
        conf = write(self.home / "rabbitmq.conf", "".join(f"{key} = {value}\n" for key, value in settings.items()))
        variables = {"NODENAME": f"rabbit@{self.host}", "USE_LONGNAME": "true", "MNESIA_BASE": self.home / "mnesia", "ERLANG_COOKIE": cluster,
                     "CONFIG_FILE": conf, "IMAGE_DEFAULTS": self.home / "none",
                     "ENABLED_PLUGINS_FILE": write(self.home / "enabled_plugins", f"[{','.join(PLUGINS)}].")}
        run("chown", "-R", "999", self.home)
        self.exec = [*self.network.enter, "setpriv", "--reuid=999", "--regid=0", "--clear-groups",
                     "env", f"HOME={self.home}", f"PATH={TOP}/bin:/usr/bin:/bin", *(f"RABBITMQ_{k}={v}" for k, v in variables.items())]
        self.start()

    def start(self):
        self.log = write(TOP / f"{self.name}.log", "")
        self.process = spawn(self.name, *self.exec, "rabbitmq-server")

    def says(self, *texts):
        until(f"{self.name} logs {texts}", lambda: self.process.poll() is not None or any(t in self.log.read_text() for t in texts))
        assert self.process.poll() is None, f"{self.name} has ended"

    def ready(self):
        self.says("Server startup complete")
        until("readiness", lambda: attempt(*self.exec, "rabbitmq-diagnostics", "-q", "check_running").returncode == 0)
        return self

    def stop(self):
        attempt(*self.exec, "sh", "-c", STOP_HOOK, timeout=120)
        self.process.terminate()
        self.process.wait(120)

    def ports(self, *candidates):
        return [port for port in candidates if listens(self.host, port)]

    def api(self, path, body=None, method=None, login="admin:secret"):
        headers = {"Content-Type": "application/json"} | ({"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {})
        request = urllib.request.Request(f"http://{self.host}:15672/api/{path}", body and json.dumps(body).encode(), headers, method=method or body and "PUT")
        return json.loads(urllib.request.urlopen(request, timeout=60).read() or "null")


def one_cluster(pods):
    for p in [p.ready() for p in pods]:
        until(f"{p.name} sees all nodes", lambda: [n["running"] for n in p.api("nodes")] == [True] * len(pods))


def first_loses_its_volume(pods):
    first = pods[0]
    first.api("vhosts/before", {"description": "kept"})
    until("three voters", lambda: attempt(*first.exec, "rabbitmq-queues", "check_if_node_is_quorum_critical").returncode == 0)
    first.process.kill()
    first.process.wait()
    shutil.rmtree(first.home / "mnesia")
    first.network.plug(False)
    first.start()
    first.says("waiting for the other nodes", "Server startup complete")
    attempt(*first.exec, "sh", "-c", STOP_HOOK, timeout=120)  # it ends, although no node answers
    first.network.plug(True)
    one_cluster(pods)
    assert first.api("vhosts/before")["description"] == "kept"


def stop_all(pods):
    with ThreadPoolExecutor() as pool:
        list(pool.map(Pod.stop, pods))


def topology_and_scaling(pod):
    hashed = base64.b64encode(b"salt" + hashlib.sha512(b"saltpw").digest()).decode()
    objects = {
        "vhosts/v": {"tracing": False, "tags": ["a"], "default_queue_type": "quorum"},
        "users/u": {"name": "u", "tags": ["monitoring"], "password_hash": hashed, "hashing_algorithm": "rabbit_password_hashing_sha512"},
        "vhost-limits/v/max-queues": {"value": 9}, "user-limits/u/max-channels": {"value": 9},
        "permissions/v/u": {"configure": "", "write": "", "read": ".*"},
        "topic-permissions/v/u": {"exchange": "amq.topic", "write": "", "read": ".*"},
        "exchanges/v/e": {"type": "fanout", "durable": True},
        "queues/v/jobs": {"type": "quorum", "durable": True, "arguments": {"x-queue-type": "quorum"}},
        "policies/v/p": {"vhost": "v", "name": "p", "pattern": "^j", "apply-to": "queues", "priority": 0, "definition": {"max-length": 9}},
        "operator-policies/v/p": {"pattern": "^j", "apply-to": "queues", "priority": 0, "definition": {"max-length": 8}},
        "global-parameters/g": {"name": "g", "value": {"endpoints": []}},
        "parameters/shovel/v/s": {"value": {"src-uri": ["amqp:///v"], "src-queue": "a", "dest-uri": ["amqp:///v"], "dest-queue": "b"}},
        "parameters/federation-upstream/v/f": {"value": {"uri": ["amqp:///v"], "reconnect-delay": 0, "trust-user-id": False}},
    }
    for path, body in 2 * list(objects.items()):  # an operator repeats itself
        pod.api(path, body)
    pod.api("bindings/v/e/e/q/jobs", {"routing_key": "k", "arguments": None}, "POST")
    pod.api("exchanges/v/e/publish", {"routing_key": "", "properties": {}, "payload": "x", "payload_encoding": "string"}, "POST")
    pod.api("queues/v/jobs/get", {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}, "POST")

    def measured():
        page = pod.api("queues/v?page=1&use_regex=true&pagination=false&name=%5Ej.%2A&page_size=100", login="u:pw")
        assert page["page_count"] == len(page["items"]) == 1, page
        return all((q["messages"], q["messages_ready"], q["messages_unacknowledged"]) == (1, 1, 0) and "rate" in q.get("message_stats", {}).get(rate, {})
                   for q in (page["items"][0], pod.api("queues/v/jobs", login="u:pw")) for rate in ("publish_details", "deliver_get_details"))
    until("the figures for KEDA", measured, limit=60)
    pod.api("bindings/v/e/e/q/jobs/" + pod.api("bindings/v/e/e/q/jobs")[0]["properties_key"], method="DELETE")
    for path in reversed(objects):
        pod.api(path, method="DELETE")


def cluster_operator():
    pods = [Pod("operator", n, BY_ORDINAL | {HINT: 3}) for n in (2, 1, 0)][::-1]
    one_cluster(pods)
    assert run(*pods[1].exec, *SIZE_PROBE) == "true"
    pods[1].api("health/checks/reached-target-cluster-size", login=None)
    assert pods[1].api("deprecated-features/used") == []
    run(*pods[0].exec, "sh", "-ec", "rabbitmqctl enable_feature_flag all; rabbitmq-queues rebalance all")
    topology_and_scaling(pods[1])
    first_loses_its_volume(pods)
    pods[0].api("queues/%2F/q", {"durable": True, "arguments": {"x-queue-type": "quorum"}})
    stop_all(pods)


def hook_that_must_wait():
    pods = [Pod("hook", n, BY_ORDINAL | {HINT: 3}) for n in range(3)]
    one_cluster(pods)
    until("three voters", lambda: attempt(*pods[2].exec, "rabbitmq-queues", "check_if_node_is_quorum_critical").returncode == 0)
    pods[2].stop()
    until("the probe fails", lambda: run(*pods[1].exec, *SIZE_PROBE) == "false")
    refused("still so after", *pods[1].exec, "rabbitmq-upgrade", "await_online_quorum_plus_one", "-t", 14)  # the first pod stays
    pods[2].start()
    run(*pods[1].exec, "sh", "-ec", STOP_HOOK)


def ordered_start_without_a_hint():
    pods = [Pod("ordered", n, BY_ORDINAL).ready() for n in range(3)]
    one_cluster(pods)
    first_loses_its_volume(pods)


def two_nodes_by_dns():
    pods = [Pod("dns", n, {"cluster_formation.peer_discovery_backend": "dns", "cluster_formation.dns.hostname": "dns-nodes.shop"}) for n in range(2)]
    one_cluster(pods)
    pods[1].stop()


def plugins_with_tls():
    ca, cert, key = certificate("tls-server-0.tls-nodes.shop")
    settings = {HINT: 1, "listeners.tcp": "none", "listeners.ssl.default": 5671, "management.ssl.port": 15671, "prometheus.ssl.port": 15691,
                "mqtt.listeners.tcp": "none", "mqtt.listeners.ssl.default": 8883, "web_amqp.tls.port": 15677}
    for section in "ssl_options", "management.ssl", "prometheus.ssl", "web_amqp.tls":
        settings |= {f"{section}.cacertfile": ca, f"{section}.certfile": cert, f"{section}.keyfile": key}
    pod = Pod("tls", 0, BY_ORDINAL | settings).ready()
    plugins, ports = [*pod.exec, "rabbitmq-plugins"], (1883, 5671, 5672, 8883, 15671, 15672, 15677, 15691, 61613)
    assert pod.ports(*ports) == [5671, 15671, 15691]
    assert b"rabbitmq_" in urllib.request.urlopen(f"https://{pod.host}:15691/metrics", context=ssl.create_default_context(cafile=ca)).read()

    run(*plugins, "set", "rabbitmq_management", "rabbitmq_stomp", "rabbitmq_mqtt", "rabbitmq_web_amqp")
    assert pod.ports(*ports) == [5671, 8883, 15671, 15677, 61613]
    client = socket.create_connection((pod.host, 61613), timeout=60)
    client.sendall(b"CONNECT\nlogin:admin\npasscode:secret\n\n\0")
    assert client.recv(4096).startswith(b"CONNECTED")
    run(*plugins, "disable", "rabbitmq_stomp", "rabbitmq_management")
    assert b"disabled" in client.makefile("rb").read()
    client.close()
    run(*plugins, "enable", "rabbitmq_prometheus")
    for script in "rabbitmq-upgrade drain; rabbitmq-upgrade revive", "rabbitmqctl stop_app; rabbitmq-plugins enable rabbitmq_shovel; rabbitmqctl start_app":
        run(*pod.exec, "sh", "-ec", script)
        assert pod.ports(*ports) == [5671, 8883, 15677, 15691], script

    squatter = spawn("squatter", *pod.network.enter, "python3", "-c", "import socket, signal; s = socket.create_server(('', 61613)); signal.pause()")
    until("the port is taken", lambda: pod.ports(61613))
    refused("address already in use", *plugins, "enable", "rabbitmq_stomp")
    assert [line[:4] for line in run(*plugins, "list", "mq_(mqtt|stomp|stream)$").splitlines()] == ["[E*]", "[E ]", "[  ]"]
    squatter.kill()
    squatter.wait()
    run(*plugins, "enable", "rabbitmq_stomp")
    assert pod.ports(61613)


(TOP / "bin").mkdir()
shutil.copy(shutil.which("brokerd"), TOP / "bin/rabbitmq-server")
shutil.copy(shutil.which("brokerctl"), TOP / "bin/rabbitmqctl")
for tool in "diagnostics", "plugins", "queues", "upgrade":
    (TOP / f"bin/rabbitmq-{tool}").symlink_to("rabbitmqctl")
run("sh", "-c", "! test -d /etc/rabbitmq || mount -t tmpfs none /etc/rabbitmq")  # hides the machine's own
checks = cluster_operator, hook_that_must_wait, ordered_start_without_a_hint, two_nodes_by_dns, plugins_with_tls
for thread in [background(lambda check: check() or step(f"{check.__name__}: ok"), check) for check in checks]:
    thread.join()
