"""Runs compose.yaml with Docker Compose on a podman service of its own, and the plain image of a release.

Nothing can be pulled: BASE.tar, a Debian root file system, stands in for the images of others. It needs
root, Go, docker-compose, podman, runc, netavark, aardvark-dns, iptables, promtool and what make release
has put into dist/:
  unshare --mount --net --pid --fork --kill-child --mount-proc python3 deploy/compose_check.py BASE.tar [TEST...]
"""
import base64
import json
import os
import pathlib
import subprocess
import sys
import unittest
import urllib.request

from containers import PODMAN, SOURCE, build, build_source, import_bases, podman, read, run, storage, until

PAGES = {"node1": 15672, "node2": 15772, "node3": 15872}
SOCKET = f"{storage.name}/podman.sock"


def compose(*command: str, **variables: str) -> str:
    environment = {"PATH": os.environ["PATH"], "HOME": storage.name, "DOCKER_HOST": f"unix://{SOCKET}"} | variables
    return run("docker-compose", "--env-file", os.devnull, *command, cwd=SOURCE / "deploy", env=environment,
               stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, timeout=600).stdout.strip()


def model() -> dict:
    return json.loads(compose("config", "--format", "json"))


def setUpModule() -> None:
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "none", "/run")
    import_bases(BASE)
    service = subprocess.Popen([*PODMAN, "system", "service", "--time", "0", f"unix://{SOCKET}"])
    unittest.addModuleCleanup(service.wait)
    unittest.addModuleCleanup(service.terminate)
    until("podman's socket", lambda: os.path.exists(SOCKET))
    services = model()["services"]
    for name in "prometheus", "grafana":
        podman("import", "--quiet", '--change=CMD ["true"]', BASE, services[name]["image"])
    # Compose could not give a build the mounts that build_source needs.
    build_source("plain", services["node1"]["build"]["context"], "--target", services["node1"]["build"]["target"])
    build_source("deploy-setup", services["setup"]["build"]["context"], "--target", services["setup"]["build"]["target"])
    podman("tag", "plain", *(f"deploy-{node}" for node in PAGES))


def await_health(container: str) -> None:
    until(f"{container} is healthy", lambda: podman("healthcheck", "run", container, check=False).returncode == 0)


def brokerctl(node: str, *command: str) -> str:
    return compose("exec", "-T", node, "brokerctl", *command)


def on_workstation(*command: str, **variables: str) -> str:
    """Runs the image's brokerctl outside the containers."""
    return run(f"{storage.name}/brokerctl", *command, env={"HOME": storage.name} | variables, stdout=subprocess.PIPE).stdout


def save_context(password: str) -> None:
    for file in "/usr/bin/brokerctl", "/secrets/tls/ca.pem":
        podman("cp", f"deploy-node1-1:{file}", storage.name)
    on_workstation("config", "set", "compose", "--address", "127.0.0.1:8672,127.0.0.1:8673,127.0.0.1:8674",
                   "--tls-ca", f"{storage.name}/ca.pem", "--user", "app", "--store-password", BROKERCTL_PASSWORD=password)


def await_cluster() -> None:
    for node in PAGES:
        await_health(f"deploy-{node}-1")
    until("all nodes answer", lambda: podman("exec", "deploy-node1-1", "brokerctl", "health", check=False).returncode == 0)
    brokerctl("node1", "await_online_nodes", str(len(PAGES)))


def get(port: int, path: str, password: str) -> str:
    login = base64.b64encode(f"app:{password}".encode()).decode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", headers={"Authorization": f"Basic {login}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
        return answer.read().decode()


def state(container: str) -> dict:
    return json.loads(read("container", "inspect", container))[0]["State"]


def starts() -> dict[str, str]:
    return {node: state(f"deploy-{node}-1")["StartedAt"] for node in PAGES}


class Compose(unittest.TestCase):
    def tearDown(self) -> None:
        print(compose("logs", "--tail", "30"))
        compose("down", "--volumes")

    def test_prometheus_configuration(self) -> None:
        file = pathlib.Path(storage.name, "prometheus.yml")
        file.write_text(model()["configs"]["scrape"]["content"])
        file.with_name("alerts.yml").symlink_to(SOURCE / "deploy/alerts.yml")
        run("promtool", "check", "config", file)

    def test_image_of_a_release(self) -> None:
        build("brokerd", SOURCE, "--file", SOURCE / "deploy/Dockerfile")
        podman("run", "--detach", "--network", "none", "--name", "brokerd", "--volume", "brokerd-data:/data",
               "--env", "BROKERD_DEFAULT_USER=app", "--env", "BROKERD_DEFAULT_PASS=change-me", "brokerd")
        await_health("brokerd")
        self.assertEqual(os.stat(f"/proc/{state('brokerd')['Pid']}").st_uid, 65534)
        podman("stop", "--time", "30", "brokerd")
        self.assertEqual(state("brokerd")["ExitCode"], 0)

    def test_start_upgrade_and_restart(self) -> None:
        compose("up", "-d")
        await_cluster()
        self.assertLessEqual(set(PAGES), set(compose("ps", "--services").split()))
        password = compose("logs", "setup").split()[-1]
        for port in PAGES.values():
            self.assertIn("page.js", get(port, "/", password))
            self.assertIn("administrator", get(port, "/api/whoami", password))
        save_context(password)
        on_workstation("queues", "declare", "orders", "--type", "quorum")
        brokerctl("node1", "queues", "publish", "orders", "a pair of shoes", "--persistent")

        before = starts()
        compose("up", "-d")
        self.assertEqual(starts(), before)

        newer = pathlib.Path(storage.name, "newer")
        newer.mkdir()
        (newer / "Dockerfile").write_text("FROM plain\nLABEL release=newer\n")
        for node in PAGES:
            before = starts()
            build(f"deploy-{node}", newer)
            compose("up", "-d", node)
            await_cluster()
            self.assertEqual([name for name, start in starts().items() if start != before[name]], [node])

        compose("stop", "node3")
        self.assertEqual(state("deploy-node3-1")["ExitCode"], 0)
        await_health("deploy-node1-1")

        compose("down")
        compose("up", "-d")
        await_cluster()
        self.assertEqual(compose("logs", "setup").split()[-1], password)
        self.assertIn("a pair of shoes", on_workstation("queues", "peek", "orders"))

    def test_variables_count_at_the_first_start(self) -> None:
        password = r"""it's "$1" #\n &"""
        compose("up", "-d", BROKERD_SECRET="first", BROKERD_PASS=password)
        await_cluster()
        self.assertIn("administrator", get(PAGES["node1"], "/api/whoami", password))
        self.assertEqual(compose("logs", "setup"), "")
        before = starts()
        compose("up", "-d", "--force-recreate", "node1", BROKERD_SECRET="second")
        await_cluster()
        self.assertEqual(starts()["node2"], before["node2"])
        self.assertIn("no effect", compose("logs", "setup"))


if __name__ == "__main__":
    BASE = sys.argv.pop(1)
    unittest.main(buffer=True, verbosity=2)
