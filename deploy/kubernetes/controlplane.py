"""A real control plane without a cloud provider, and six machines in three zones that exist only in its API."""
import json
import os
import secrets
import ssl
import urllib.error
import urllib.request

from sandbox import BRIDGE, TOP, certificate, spawn, until, write

NAMESPACE = "shop"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
ZONE = "topology.kubernetes.io/zone"
PORT = 6443
MACHINES = {f"machine-{zone}{i}": zone for zone in "abc" for i in (1, 2)}
CA, CERT, KEY = certificate(BRIDGE)
token, trust = secrets.token_hex(), ssl.create_default_context(cafile=CA)


def api(path, body=None, method=None):
    """Returns None if the object does not exist, or was replaced."""
    kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
    request = urllib.request.Request(f"https://{BRIDGE}:{PORT}{path}", body and json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {token}", "Content-Type": f"application/{kind}"}, method=method)
    try:
        return json.load(urllib.request.urlopen(request, timeout=120, context=trust))
    except urllib.error.HTTPError as e:
        if e.code not in (404, 409):
            raise OSError(f"{path}: {e.read().decode()}") from None


def answers():
    try:
        return api("/api/v1/namespaces/default/services/kubernetes")
    except OSError:
        return False


def start():
    config = os.environ["KUBECONFIG"] = str(write(TOP / "kubeconfig", json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test", "users": [{"name": "test", "user": {"token": token}}],
        "clusters": [{"name": "test", "cluster": {"server": f"https://{BRIDGE}:{PORT}", "certificate-authority": str(CA)}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}]})))
    spawn("etcd", "etcd", "--data-dir", TOP / "etcd", "--unsafe-no-fsync")
    # On a busy machine the API server gives up its start, and expects to be restarted.
    spawn("apiserver", "sh", "-c", '"$@" || "$@" || "$@"', "-",
          "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={BRIDGE}", f"--advertise-address={BRIDGE}",
          f"--secure-port={PORT}", f"--tls-cert-file={CERT}", f"--tls-private-key-file={KEY}", "--service-cluster-ip-range=10.78.0.0/24",
          "--token-auth-file", write(TOP / "tokens", f"{token},test,test,system:masters\n"), "--authorization-mode=RBAC",
          f"--service-account-key-file={CERT}", f"--service-account-signing-key-file={KEY}", f"--service-account-issuer=https://{BRIDGE}",
          "--disable-admission-plugins=TaintNodesByCondition")
    until("the API server", answers)
    common = f"--kubeconfig={config}", "--leader-elect=false", "--secure-port=0"
    spawn("controllers", "kube-controller-manager", *common,
          "--controllers=statefulset,job,disruption,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection,pv-protection")
    spawn("scheduler", "kube-scheduler", *common)
    api("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    api("/apis/storage.k8s.io/v1/storageclasses", {
        "metadata": {"name": "zonal", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"})
    for name, zone in MACHINES.items():
        api("/api/v1/nodes", {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, ZONE: zone}},
                              "status": {"capacity": {"cpu": 16, "memory": "64Gi", "pods": 50}}})
        for volume in (f"{name}-{i}" for i in range(3)):
            api("/api/v1/persistentvolumes", {"metadata": {"name": volume}, "spec": {
                "storageClassName": "zonal", "capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/{volume}"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone]}]}]}}}})
    until("the service account", lambda: api(f"{CORE}/serviceaccounts/default"))
