"""Stands in for the kubelets and the cluster's DNS, because a real kubelet would change the machine's
cgroups and kernel settings. A container is a process with its own root, user and network."""
import base64
import os
import re
import ssl
import time
import urllib.request

from controlplane import CA, CORE, NAMESPACE, PORT, api
from sandbox import BRIDGE, TOP, Network, background, names, run, spawn, write

images = {}  # directories with the programs, by name of the image
pods = {}  # the latest Pod of each name
unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE


def secret(name):
    return {key: base64.b64decode(value).decode() for key, value in api(f"{CORE}/secrets/{name}")["data"].items()}


class Pod:
    def __init__(self, pod):
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        self.name, self.uid = self.metadata["name"], self.metadata["uid"]
        self.container, = self.spec["containers"]
        self.network, self.root = Network(), TOP / self.uid
        self.ready = self.deleted = self.gone = False
        user = self.spec["securityContext"]
        self.owner = user["runAsUser"], user["fsGroup"]
        write(self.root / "etc/resolv.conf", f"nameserver {BRIDGE}\n")
        self.mount(images[self.container["image"]], "/usr/bin")
        self.mount("/proc", "/proc")
        run("mount", "--bind", "/dev/null", write(self.root / "dev/null", ""))
        volumes = {v["name"]: v for v in self.spec["volumes"]}
        for m in self.container["volumeMounts"]:
            self.attach(volumes[m["name"]], m["mountPath"])
        self.exec = [*self.network.enter, "env", "-i", *(f"{k}={v}" for k, v in self.variables().items()),
                     "/usr/sbin/chroot", "--userspec=%d:%d" % self.owner, self.root]
        self.process = spawn(self.name, *self.exec, *self.container.get("command", ["/usr/bin/brokerd"]), *self.container["args"])
        background(self.watch)

    def mount(self, source, path):
        run("mount", "--mkdir", "--bind", source, self.root / path[1:])

    def attach(self, volume, path):
        if claim := volume.get("persistentVolumeClaim"):
            data = TOP / api(f"{CORE}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
            data.mkdir(exist_ok=True)
            os.chown(data, 0, self.owner[1])
            data.chmod(0o2775)
            return self.mount(data, path)
        if source := volume.get("secret"):
            files = secret(source["secretName"])
            files = {item["path"]: files[item["key"]] for item in source.get("items", [])} or files
        else:
            assert volume["name"].startswith("kube-api-access"), volume
            files = {"ca.crt": CA.read_text(), "token": api(f"{CORE}/serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})["status"]["token"]}
        for name, text in files.items():
            write(self.root / path[1:] / name, text)

    def variables(self):
        found = {"KUBERNETES_SERVICE_HOST": BRIDGE, "KUBERNETES_SERVICE_PORT": PORT}
        for source in self.container.get("envFrom", []):
            found |= secret(source["secretRef"]["name"])
        for e in self.container.get("env", []):
            source = e.get("valueFrom", {})
            if ref := source.get("fieldRef"):
                label = re.fullmatch(r"metadata\.labels\['(.*)'\]", ref["fieldPath"])
                value = self.metadata["labels"].get(label[1], "") if label else {"metadata.name": self.name, "spec.nodeName": self.spec["nodeName"]}[ref["fieldPath"]]
            elif ref := source.get("secretKeyRef"):
                value = secret(ref["name"])[ref["key"]]
            elif ref := source.get("configMapKeyRef"):
                value = api(f"{CORE}/configmaps/{ref['name']}")["data"][ref["key"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda m: found[m[1]], e.get("value", ""))
            found[e["name"]] = value
        return found

    def probe(self, kind):
        if kind not in self.container:
            return True
        get = self.container[kind]["httpGet"]
        port = next(p["containerPort"] for p in self.container["ports"] if p["name"] == get["port"])
        try:
            urllib.request.urlopen(f"{get['scheme'].lower()}://{self.network.address}:{port}{get['path']}", timeout=10, context=unverified).close()
        except OSError:
            return False
        return True

    def report(self, phase, ready):
        self.ready = ready
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
        api(f"{CORE}/pods/{self.name}/status", {"status": {"phase": phase, "podIP": self.network.address, "conditions": [condition]}}, "PATCH")

    def watch(self):
        """Reports the pod's state until it is deleted. It restarts nothing, so that a crash fails the check."""
        told = None
        while not self.deleted:
            code = self.process.poll()
            phase = "Running" if code is None or self.spec["restartPolicy"] == "Always" else "Failed" if code else "Succeeded"
            state = phase, code is None and all(map(self.probe, ["readinessProbe"] + ([] if self.ready else ["startupProbe", "livenessProbe"])))
            if state != told:
                self.report(*(told := state))
            time.sleep(1)  # polling interval
        self.ready = False
        if self.process.poll() is None and "lifecycle" in self.container:
            grace = self.spec["terminationGracePeriodSeconds"]
            run(*self.exec, *self.container["lifecycle"]["preStop"]["exec"]["command"], timeout=grace)
            self.process.terminate()
            assert self.process.wait(grace) == 0, f"{self.name} did not end in order"
        self.gone = True
        self.network.plug(False)
        api(f"{CORE}/pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}, "DELETE")

    def ctl(self, *words):
        return run(*self.exec, "/usr/bin/brokerctl", *words)


def publish(services):
    """Gives each service the addresses of its pods. There is no proxy, so a ClusterIP is not used."""
    for service in services:
        name, spec = service["metadata"]["name"], service["spec"]
        domain, addresses = f"{name}.{NAMESPACE}.svc", []
        for p in pods.values():
            listed = not p.gone and spec["selector"].items() <= p.metadata["labels"].items() and (p.ready or spec.get("publishNotReadyAddresses"))
            addresses += (own := [p.network.address] if listed else [])
            if p.spec.get("subdomain") == name:
                names[f"{p.name}.{domain}"] = own
        names[domain] = addresses


def serve():
    while True:
        for pod in api(f"{CORE}/pods?fieldSelector=spec.nodeName!=")["items"]:
            name = pod["metadata"]["name"]
            if name not in pods or pods[name].uid != pod["metadata"]["uid"]:
                pods[name] = Pod(pod)
            pods[name].deleted = "deletionTimestamp" in pod["metadata"]
        publish(api(f"{CORE}/services")["items"])
        time.sleep(0.7)  # polling interval
