"""Runs the pods of a rendered chart as processes, for check.sh."""
import base64
import os
import re
import signal
import ssl
import subprocess
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import yaml

with open(sys.argv[1]) as f:
    releases = yaml.safe_load(f)


def find(kind, name=None):
    return next(o for o in objects if o["kind"] == kind and name in (None, o["metadata"]["name"]))


def secret(name):
    o = find("Secret", name)
    values = {k: base64.b64decode(v).decode() for k, v in o.get("data", {}).items()}
    return values | o.get("stringData", {})


def install(release):
    """Has the objects of a release count from now on, and returns the template of its pods."""
    global objects, stateful, pod, container
    objects = [o for o in yaml.safe_load_all(releases[release]) if o]
    stateful = find("StatefulSet")["spec"]
    pod = stateful["template"]["spec"]
    container = pod["containers"][0]
    return stateful["template"]


template = install("five")
name = find("StatefulSet")["metadata"]["name"]


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, **options)


class Pod:
    def __init__(self, number):
        self.name, self.address, self.process = f"{name}-{number}", f"10.77.0.{number + 1}", None
        self.data = f"/srv/{self.name}"
        os.makedirs(self.data)
        os.chown(self.data, pod["securityContext"]["runAsUser"], pod["securityContext"]["fsGroup"])
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", f"v{number}", "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", f"v{number}", "master", "pods", "up")
        for command in (["addr", "add", self.address + "/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            run("ip", "-n", self.name, *command)

    def variables(self, of):
        """Returns the environment of a container."""
        found = {"PATH": "/usr/bin:/bin"}
        for e in of.get("env", []):
            value, source = e.get("value", ""), e.get("valueFrom", {})
            if ref := source.get("fieldRef"):
                assert ref["fieldPath"] == "metadata.name"
                value = self.name
            elif ref := source.get("secretKeyRef"):
                value = secret(ref["name"])[ref["key"]]
            elif ref := source.get("configMapKeyRef"):
                value = find("ConfigMap", ref["name"])["data"][ref["key"]]
            found[e["name"]] = re.sub(r"\$\((\w+)\)", lambda m: found[m[1]], value)
        return found

    def command(self, words):
        """Puts a command into the pod: its network, its volumes and its user."""
        user = pod["securityContext"]
        script = f'mount --bind {self.data} /data && exec setpriv --reuid {user["runAsUser"]} --regid {user["runAsGroup"]} --clear-groups "$@"'
        return ["ip", "netns", "exec", self.name, "sh", "-c", script, "-", *words]

    def start(self, **more):
        self.environment = self.variables(container) | more
        with open(f"/tmp/{self.name}.log", "a") as log:
            self.process = subprocess.Popen(self.command(["/usr/bin/brokerd", *container["args"]]), env=self.environment, stderr=log)

    def ctl(self, *words):
        return run(*self.command(["/usr/bin/brokerctl", *words]), env=self.environment, stdout=subprocess.PIPE).stdout

    def get(self, path, headers):
        """Asks from outside the pod, as the probes do. They do not verify certificates."""
        get = container["livenessProbe"]["httpGet"]
        port = next(p["containerPort"] for p in container["ports"] if p["name"] == get["port"])
        request = urllib.request.Request(f"{get['scheme'].lower()}://{self.address}:{port}{path}", headers=headers)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return urllib.request.urlopen(request, timeout=10, context=context).status

    def probe(self, kind):
        try:
            return self.get(container[kind]["httpGet"]["path"], {}) == 200
        except OSError:
            return False

    def ready(self):
        deadline = time.monotonic() + 60
        while not (self.probe("startupProbe") and self.probe("livenessProbe") and self.probe("readinessProbe")):
            assert self.process.poll() is None, f"{self.name} has ended"
            assert time.monotonic() < deadline, f"{self.name} is not ready"
            time.sleep(0.1)

    def stop(self):
        run(*self.command(container["lifecycle"]["preStop"]["exec"]["command"]), env=self.environment, stdout=subprocess.DEVNULL)
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(30) == 0, f"{self.name} did not end in order"


def members(node):
    return sorted(node.ctl("nodes", "list", "--output", "csv", "--columns", "name", "--no-headers").split())


def serves(node):
    """Checks that all queues have their first message and confirm another, and that the metadata can change."""
    for queue in queues:
        node.ctl("queues", "publish", queue, "more", "--persistent")
        bodies = node.ctl("queues", "peek", queue, "--output", "csv", "--columns", "body", "--no-headers").split()
        assert bodies[0] == "first", (queue, bodies)
    node.ctl("queues", "declare", "brief")
    node.ctl("queues", "delete", "brief", "--yes")


def manage(node):
    """Uses the HTTP API, and runs the jobs of the chart."""
    login = base64.b64encode(f"admin:{secret(name)['password']}".encode()).decode()
    assert node.get("/api/overview", {"Authorization": f"Basic {login}"}) == 200
    for job in find("Job"), find("CronJob")["spec"]["jobTemplate"]:
        its = job["spec"]["template"]["spec"]["containers"][0]
        run(*its["command"], *its["args"], env=node.variables(its), stdout=subprocess.DEVNULL)


run("ip", "link", "set", "lo", "up")
run("ip", "link", "add", "pods", "type", "bridge")
run("ip", "addr", "add", "10.77.0.254/24", "dev", "pods")
run("ip", "link", "set", "pods", "up")
os.makedirs("/data", exist_ok=True)
os.makedirs("/etc/brokerd", exist_ok=True)
for file, text in secret(f"{name}-config").items():
    with open(f"/etc/brokerd/{file}", "w") as f:
        f.write(text)
os.makedirs("/backup", exist_ok=True)
pods = [Pod(i) for i in range(stateful["replicas"])]
admin = f"{name}-admin.default.svc"
with open("/etc/hosts", "w") as f:
    f.write(f"127.0.0.1 localhost\n{pods[0].address} {admin}\n")
    for p in pods:
        f.write(f"{p.address} {p.name}.{stateful['serviceName']}.default.svc\n")
queues = {p.name: ["--type", "quorum", "--leader", p.name] for p in pods} | {"classic": ["--leader", pods[-1].name]}
try:
    print("== start in the other order")
    for p in reversed(pods):
        p.start()
    for p in pods:
        p.ready()
    assert members(pods[0]) == [p.name for p in pods], members(pods[0])
    for queue, flags in queues.items():
        pods[0].ctl("queues", "declare", queue, *flags)
        pods[0].ctl("queues", "publish", queue, "first", "--persistent")
    manage(pods[0])

    print("== restart one after the other")
    for p in reversed(pods):
        p.stop()
        p.start()
        p.ready()
    serves(pods[1])

    print("== stop two at once")
    with ThreadPoolExecutor() as pool:
        list(pool.map(Pod.stop, pods[3:]))
    serves(pods[0])
    for p in pods[3:]:
        p.start()
        p.ready()

    for release in "three", "one":
        print(f"== scale down to {release}, as the notes say")
        assert install(release) == template, "the pods that stay would be restarted"
        while len(pods) > stateful["replicas"]:
            last = pods.pop()
            last.ctl("cluster", "leave", "--yes", "--timeout", "2m")
            assert last.process.wait(30) == 0, f"{last.name} did not end in order"
            serves(pods[0])
        assert members(pods[0]) == [p.name for p in pods], members(pods[0])
        pods[0].ctl("health")

    print("== TLS")
    pods[0].stop()
    install("tls")
    run("brokerctl", "certs", "create", "--out", "/tmp/tls", "--node", "node", "--host", admin, stdout=subprocess.DEVNULL)
    for made, key in ("ca.pem", "ca.crt"), ("node.pem", "tls.crt"), ("node-key.pem", "tls.key"):
        run("install", "-D", "-m", "644", f"/tmp/tls/{made}", f"/etc/brokerd-tls/{key}")
    pods[0].start()
    pods[0].ready()
    serves(pods[0])
    manage(pods[0])

    print("== ready in spite of an alarm")
    pods[0].stop()
    pods[0].start(BROKERD_STORE_MIN_FREE="100TiB")
    pods[0].ready()
    deadline = time.monotonic() + 60
    while "publishers are blocked" not in pods[0].ctl("cluster", "status", "--output", "json"):
        assert time.monotonic() < deadline, "there is no alarm"
    assert pods[0].probe("readinessProbe")
    print("== ok")
except BaseException:
    for p in sorted(os.listdir("/tmp")):
        if p.endswith(".log"):
            with open(f"/tmp/{p}") as f:
                print(f"-- {p}\n" + f.read()[-3000:], file=sys.stderr)
    raise
