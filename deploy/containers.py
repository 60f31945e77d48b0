"""Runs podman with storage that goes away with the process, and with base images made on the spot."""
import json
import pathlib
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any

SOURCE = pathlib.Path(__file__).resolve().parent.parent
DEBIAN, GO = "debian:bookworm-slim", "golang:1.27"  # as the Dockerfiles name them

storage = tempfile.TemporaryDirectory(dir="/dev/shm", prefix="compose-")
# Without systemd each command complains that it cannot start the health check by itself.
PODMAN = ["podman", "--root", f"{storage.name}/root", "--runroot", f"{storage.name}/run", "--network-config-dir", f"{storage.name}/networks",
          "--storage-driver", "vfs", "--runtime", "runc", "--cgroup-manager", "cgroupfs", "--events-backend", "file", "--log-level", "fatal"]

Word = str | pathlib.Path


def run(*command: Word, **options: Any) -> subprocess.CompletedProcess:
    print("+", *command, flush=True)
    return subprocess.run(command, text=True, **{"check": True} | options)


def podman(*command: Word, **options: Any) -> subprocess.CompletedProcess:
    return run(*PODMAN, *command, **options)


def read(*command: Word) -> str:
    return podman(*command, stdout=subprocess.PIPE).stdout.strip()


def until(what: str, holds: Callable[[], bool], limit: int = 90) -> None:
    end = time.monotonic() + limit
    while not holds():
        assert time.monotonic() < end, f"not within {limit} s: {what}"
        time.sleep(0.2)  # polling interval


def go_env(*names: str) -> dict[str, str]:
    return json.loads(run("go", "env", "-json", *names, stdout=subprocess.PIPE).stdout)


def import_bases(debian: str) -> None:
    """Makes both base images of a Debian root file system. build_source mounts Go into the second."""
    go = go_env("GOROOT", "GOCACHE", "GOMODCACHE", "GOFLAGS")
    go |= {"GOPROXY": "off", "PATH": f"{go['GOROOT']}/bin:/usr/bin"}
    podman("import", "--quiet", debian, DEBIAN)
    podman("import", "--quiet", *(f"--change=ENV {name}={value}" for name, value in go.items()), debian, GO)


def build(tag: str, context: Word, *options: Word) -> None:
    podman("build", "--quiet", "--pull-never", "--layers=false", "--format", "docker", "--isolation", "chroot", "--network", "host",
           "--tag", tag, *options, context)


def build_source(tag: str, context: Word, *options: Word) -> None:
    """Builds with this machine's Go and its caches, which "go mod download" must have filled."""
    mounts = [f"--volume={path}:{path}" for path in go_env("GOROOT", "GOCACHE", "GOMODCACHE").values()]
    build(tag, context, *mounts, *options)
