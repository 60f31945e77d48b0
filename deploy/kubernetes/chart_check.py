"""Installs the chart with Helm on a real API server, and changes the release under load."""
import argparse
import pathlib
import shutil

import yaml

from sandbox import TOP, background, certificate, refused, run, step, until  # first: it enters the namespaces

import controlplane
import kubelet
from controlplane import CORE, MACHINES, api
from kubelet import pods, secret
from load import Load
from store import KEYS, Store

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--earlier", type=pathlib.Path, help="a checkout with programs in bin/: upgrade from it, go back, and also scale")
earlier = parser.parse_args().earlier
CHART = pathlib.Path(__file__).resolve().parent.parent / "helm/brokerd"
SERVICE = "brokerd.shop.svc"
SECRETS = "password=secret,clusterSecret=0123456789abcdef0123456789abcdef"
PAIR = "brokerd-pair.shop.svc", "brokerd-west-pair.shop.svc"
PAIRED = "tls.secretName=tls,standby.enabled=true,standby.service.type=NodePort"
STANDBY = f"{PAIRED},standby.primary={PAIR[0]},standby.advertise={PAIR[1]}"
TEMPLATE = "helm", "template", "brokerd", CHART, "--set"
UPGRADE = "helm", "upgrade", "brokerd", CHART, "--reuse-values", "--set"
WAIT = "--wait", "--timeout=9m"


def rendered(values):
    return [o for o in yaml.load_all(run(*TEMPLATE, f"{SECRETS},{values}"), yaml.CSafeLoader) if o]


def check_empty_sections():
    """A section whose keys are all commented out means the same as none."""
    def objects(values):
        text = run(*TEMPLATE, SECRETS, "--values=-", input=yaml.dump({"backup": {"enabled": True}} | values))
        return [line for line in text.splitlines() if "brokerd.yaml:" not in line and "checksum/" not in line]

    defaults, want = yaml.safe_load((CHART / "values.yaml").read_text()), objects({})
    sections = [name for name, value in defaults.items() if isinstance(value, dict) and name not in ("backup", "resources")]
    for values in (dict.fromkeys(sections), {"config": dict.fromkeys(["node", "cluster", "http"])},
                   {"config": {"http": {"tls": None}, "cluster": {"auto_balance": None}}, "backup": {"enabled": True, "s3": None}}):
        assert objects(values) == want, values
    assert objects({"backup": None}) == objects({"backup": {}})
    assert not any("memory:" in line for line in objects({"resources": None}))  # Helm's way to ask for no limits


def check_probes():
    """The kubelet has no client certificate."""
    strict = "tls.secretName=tls,config.http.tls.client_certs=require"
    for values in strict, "tls.secretName=tls,extraEnv[0].name=BROKERD_HTTP_TLS_CLIENT_CERTS,extraEnv[0].value=require":
        refused("probes", *TEMPLATE, f"{SECRETS},{values}")
    for values, scheme in {strict + ",config.http.tls.listen=:15671": "HTTP", strict.replace("require", "request"): "HTTPS"}.items():
        node, = (o["spec"]["template"]["spec"]["containers"][0] for o in rendered(values) if o["kind"] == "StatefulSet")
        assert {node[kind + "Probe"]["httpGet"]["scheme"] for kind in ("startup", "liveness", "readiness")} == {scheme}, values
        assert not any(v["name"] == "BROKERD_HTTP_INSECURE" for v in node["env"]), values


def check_templates():
    check_probes()
    check_empty_sections()
    run("helm", "lint", "--strict", CHART, "--set", SECRETS)
    assert rendered("replicas=3") == rendered("replicas=3"), "two runs of helm template differ"
    for values in "password=p", "clusterSecret=s":
        refused("existingSecret", *TEMPLATE, values)
    refused("s3://", *TEMPLATE, SECRETS + ",backup.enabled=true,backup.s3.url=bucket")
    for text, values in {"tls.secretName": "tls.secretName=", "standby.enabled": "standby.enabled=false", "standby.advertise": "standby.advertise=",
                         "must be empty": "definitions=x"}.items():
        refused(text, *TEMPLATE, f"{SECRETS},{STANDBY},{values}")
    for values, want in {
        "service.type=NodePort": "amqp",
        STANDBY: "amqp amqps http admin",
        "config.http.insecure=true": "amqp http",
        "stream.enabled=true,stomp.enabled=true,web_amqp.enabled=true,web_mqtt.enabled=true": "amqp stream stomp web-amqp web-mqtt",
        "stream.enabled=true,mqtt.enabled=true,web_stomp.enabled=true,tls.secretName=tls": "amqp amqps stream streams mqtt mqtts web-stomp web-stomps http",
    }.items():
        services = [o["spec"] for o in rendered("backup.enabled=true,service.type=LoadBalancer," + values) if o["kind"] == "Service"]
        exposed = [p["name"] for s in services if s.get("type", "ClusterIP") != "ClusterIP" for p in s["ports"]]
        assert exposed == want.split(), (values, exposed)


def check_options():
    """Has the API server validate what the release does not use."""
    objects = rendered(
        r"existingSecret=mine,antiAffinity=hard,zones.spread=hard,definitions=\{\},backup.enabled=true,backup.rate=50MiB,monitoring.serviceMonitor=true,"
        "monitoring.alerts=true,monitoring.labels.team=mq,storage.className=fast,nodeSelector.disk=ssd,mqtt.enabled=true,service.type=LoadBalancer,"
        "extraEnv[0].name=OTEL_SERVICE_NAME,extraEnv[0].value=bus,"
        "affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight=1")
    pod, = (o["spec"]["template"]["spec"] for o in objects if o["kind"] == "StatefulSet")
    assert sorted(pod["affinity"]) == ["nodeAffinity", "podAntiAffinity"], pod["affinity"]
    assert {"name": "OTEL_SERVICE_NAME", "value": "bus"} in pod["containers"][0]["env"]
    run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename=-",
        input=yaml.dump_all(o for o in objects if not o["apiVersion"].startswith("monitoring.")))
    refused("violates PodSecurity", "kubectl", "run", "plain", "--image=none")


def column(name):
    return pods["brokerd-0"].ctl("nodes", "list", "--output=csv", f"--columns={name}", "--no-headers").split()


def settled(size):
    members = [f"brokerd-{i}" for i in range(size)]
    until(f"{size} ready pods", lambda: all(name in pods and pods[name].ready for name in members))
    until(f"{size} members", lambda: sorted(column("name")) == members)
    for load in loads:
        load.progresses()


def replace(*names):
    old = [pods[name] for name in names]
    for name in names:
        api(f"{CORE}/pods/{name}", method="DELETE")
    until("new pods", lambda: all(pods[p.name] is not p for p in old))


def back_up(job):
    run("kubectl", "create", "job", job, "--from=cronjob/brokerd-backup")
    pod, = until("the job's pod", lambda: [p for name, p in list(pods.items()) if name.startswith(job)])
    assert pod.process.wait(300) == 0, "the backup has failed"
    print(pod.ctl("backup", "verify", pod.container["args"][pod.container["args"].index("create") + 1]))


def scale(before, after):
    first = pods["brokerd-0"]
    for pod in (pods[f"brokerd-{i}"] for i in reversed(range(after, before))):
        pod.ctl("cluster", "leave", "--yes", "--timeout=5m")
        assert pod.process.wait(60) == 0, f"{pod.name} did not end in order"
        run("kubectl", "wait", "--for=condition=Ready=false", f"pod/{pod.name}")
    run(*UPGRADE, f"replicas={after}", *WAIT)
    settled(after)
    assert pods["brokerd-0"] is first, "scaling restarts the pods that stay"


def check_rollout_guard() -> None:
    """While the first pod is down, only a forced upgrade may restart the others."""
    revision = yaml.safe_load(run("helm", "get", "metadata", "brokerd", "--output=yaml"))["revision"]
    refused("brokerd-0 is not ready", *UPGRADE, f"podAnnotations.a=b,forceRevision={revision}")
    for values in "service.annotations.a=b", f"podAnnotations.a=b,forceRevision={revision + 1}":
        run(*UPGRADE, values, "--dry-run=server")


def check_standby():
    """A second release follows under load, and is upgraded in both roles. Then the first takes over again."""
    def deploy(values):
        old = set(pods)
        run("helm", "upgrade", "--install", "brokerd-west", CHART, *WAIT, "--set", f"{STANDBY},image.tag=new,replicas=1,existingSecret=west,{values}")
        until("a new job succeeds", lambda: any("-follow-" in name and name not in old and p.process.poll() == 0 for name, p in list(pods.items())))

    def expect(pod, role):
        assert pods[pod].ctl("standby", "status", "--max-lag=5s", "--wait=5m", "--columns=role").split() == ["role:", role]
        assert pods[pod].probe("readinessProbe")

    run(*UPGRADE, PAIRED, *WAIT)
    api(f"{CORE}/secrets", {"metadata": {"name": "west"}, "stringData": first_secret | {"cluster-secret": "fedcba9876543210" * 2}})
    for key in "first", "second":  # a toleration changes both the nodes' pods and the job
        deploy(f"tolerations[0].key={key}")
        expect("brokerd-west-0", "standby")
    pods["brokerd-west-0"].ctl("standby", "switchover", "--max-outage=3m")
    deploy("tolerations[0].key=third")
    expect("brokerd-west-0", "primary")
    expect("brokerd-0", "standby")
    pods["brokerd-0"].ctl("standby", "switchover", "--max-outage=3m")
    pods["brokerd-0"].ctl("standby", "detach", "--yes")
    run("helm", "uninstall", "brokerd-west")
    settled(3)


step("templates and the control plane")
store, templates = Store(), background(check_templates)
controlplane.start()
templates.join()
check_options()
background(kubelet.serve)
for tag, directory in {"new": None, **({"old": earlier / "bin"} if earlier else {})}.items():
    image = kubelet.images[f"brokerd:{tag}"] = TOP / tag
    run("install", "-D", "--target-directory", image, *(shutil.which(program, path=directory) for program in ("brokerd", "brokerctl")))
tls = dict(zip(["ca.crt", "tls.crt", "tls.key"], certificate(SERVICE, "brokerd-admin.shop.svc", "brokerd-west-admin.shop.svc", *PAIR)))
for name, data in {"tls": {key: path.read_text() for key, path in tls.items()}, "keys": KEYS, "store": {"ca.crt": store.ca.read_text()}}.items():
    api(f"{CORE}/secrets", {"metadata": {"name": name}, "stringData": data})
api("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": "high"}, "value": 1000})

step("install with TLS")
new = "image.tag=new,zones.fromNode=true,priorityClassName=high"
run("helm", "install", "brokerd", earlier / "deploy/helm/brokerd" if earlier else CHART, *WAIT,
    "--set", "tls.secretName=tls,backup.enabled=true", "--set", "image.tag=old" if earlier else new)
first_secret = secret("brokerd")
loads = [Load(kind, SERVICE, first_secret["password"], tls["ca.crt"]) for kind in ("quorum", "stream", "classic")]
settled(3)
if earlier:
    step("upgrade, roll back, upgrade again, and finish")
    for command in (*UPGRADE, new), ("helm", "rollback", "brokerd"), (*UPGRADE, new):
        run(*command, *WAIT)
        settled(3)
    pods["brokerd-0"].ctl("upgrade", "finish")
else:
    step("restart a pod")
    replace("brokerd-1")
settled(3)
members = [pods[f"brokerd-{i}"] for i in range(3)]
zones = {p.name: MACHINES[p.spec["nodeName"]] for p in members}
assert sorted(zones.values()) == ["a", "b", "c"] and all(p.spec["priority"] == 1000 for p in members), zones
until("each node knows its zone", lambda: dict(row.split(",") for row in column("name,zone")) == zones)
refused("cluster leave", *UPGRADE, "replicas=1")
refused("former_secret", *UPGRADE, "clusterSecret=another")
run(*UPGRADE, "replicas=0", "--dry-run=server")

step("backups to a volume and to object storage")
back_up("to-volume")
store.ready()
run(*UPGRADE, f"backup.s3.url=s3://backups/shop,backup.s3.endpoint={store.for_pods()},backup.s3.existingSecret=keys,backup.s3.caSecret=store")
back_up("to-bucket")

step("a standby, a switchover, and back")
check_standby()

if earlier:
    step("from 3 to 5, two restart at once, and back to 3")
    scale(3, 5)
    replace("brokerd-3", "brokerd-4")
    settled(5)
    scale(5, 3)

step("the first pod loses its volume")
loads.pop().finish()  # a classic queue has only one copy
victim = pods["brokerd-0"]
victim.ctl("queues", "delete", "classic", "--yes")
victim.ctl("await_online_quorum_plus_one")
ids = set(column("id"))
victim.process.kill()
victim.process.wait()
run("kubectl", "wait", "--for=condition=Ready=false", f"pod/{victim.name}")
check_rollout_guard()
api(f"{CORE}/persistentvolumeclaims/data-brokerd-0", method="DELETE")
replace(victim.name)
settled(3)
assert len(ids & set(column("id"))) == 2
pods["brokerd-1"].ctl("await_online_quorum_plus_one")  # so the new node has its copies
if earlier:
    step("down to one node")
    scale(3, 1)
while loads:
    loads.pop().finish()

step("ready in spite of an alarm")
pods["brokerd-0"].ctl("set_disk_free_limit", "100000GB")
until("the alarm", lambda: "publishers are blocked" in pods["brokerd-0"].ctl("cluster", "status", "--output=json"))
assert pods["brokerd-0"].probe("readinessProbe")
if earlier:
    step("uninstall, and install without TLS")
    run("helm", "uninstall", "brokerd", "--cascade=foreground")  # its --wait may give up at once
    until("the release's objects are gone", lambda: not run("kubectl", "get", "all,configmaps,pdb,serviceaccounts", "--output=name",
                                                            "--selector=app.kubernetes.io/instance=brokerd"))
    run("helm", "install", "brokerd", CHART, "--set", "image.tag=new,replicas=1,backup.enabled=true", *WAIT)
    pods["brokerd-0"].ctl("queues", "show", "quorum")
    back_up("in-plain")
assert secret("brokerd") == first_secret
step("ok")
