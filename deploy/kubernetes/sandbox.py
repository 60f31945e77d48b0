"""The world of a check: namespaces without a route out, a bridge for pods, and DNS.

Importing this module runs the script again inside them. All its processes and files end with it.
"""
import itertools
import os
import pathlib
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

if os.getpid() != 1 or "SANDBOX" not in os.environ:
    with tempfile.TemporaryDirectory(prefix="brokerd-", dir="/var/tmp") as top:
        os.chmod(top, 0o755)
        # A new environment has none of the machine's proxies, keys or clusters.
        code = subprocess.call(["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, "-Bu", *sys.argv],
                               env={"SANDBOX": top, "HOME": top, "TMPDIR": top, "PATH": os.environ["PATH"]})
        for log in sorted(pathlib.Path(top).glob("*.log")) if code else ():
            print(f"-- {log.name}\n{log.read_text(errors='replace')[-2500:]}")
    sys.exit(code)

TOP = pathlib.Path(os.environ["SANDBOX"])
BRIDGE = "10.77.0.1"
names = {}  # what DNS answers: lists of addresses by name
began = time.monotonic()


def step(text):
    print(f"== {time.monotonic() - began:3.0f} s  {text}")


def attempt(*command, timeout=600, **options):
    return subprocess.run([str(word) for word in command], text=True, capture_output=True, timeout=timeout, **options)


def run(*command, **options):
    result = attempt(*command, **options)
    assert result.returncode == 0, result
    return result.stdout.strip()


def refused(text, *command, **options):
    """Requires that a command fails with this text, and returns its exit code."""
    result = attempt(*command, **options)
    assert result.returncode and text in result.stderr, result
    return result.returncode


def spawn(log, *command, **options):
    with open(TOP / f"{log}.log", "a") as out:
        return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=out, stderr=out, **options)


def background(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def crash(failure):
    sys.excepthook(failure.exc_type, failure.exc_value, failure.exc_traceback)
    os._exit(1)


def until(what, holds, limit=300):
    end = time.monotonic() + limit
    while not (result := holds()):
        assert time.monotonic() < end, f"not within {limit} s: {what}"
        time.sleep(0.3)  # polling interval
    return result


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def listens(address, port):
    with socket.socket() as s:
        s.settimeout(5)
        return s.connect_ex((address, port)) == 0


def certificate(*hosts):
    """Returns the files of a new authority, of a certificate for the hosts, and of its key."""
    out = pathlib.Path(tempfile.mkdtemp())
    run("brokerctl", "certs", "create", "--out", out, "--node", "node", *(f"--host={host}" for host in hosts))
    run("chmod", "-R", "a+rX", out)
    return out / "ca.pem", out / "node.pem", out / "node-key.pem"


class Network:
    """A network namespace on the bridge. Each has a new address."""
    numbers = itertools.count(2)

    def __init__(self):
        number = next(self.numbers)
        self.link, self.address = f"pod{number}", f"10.77.0.{number}"
        self.enter = ["nsenter", f"--net=/run/netns/{self.link}"]
        run("ip", "-batch", "-", input=f"netns add {self.link}\nlink add {self.link} up master pods type veth peer name eth0 netns {self.link}\n")
        run(*self.enter, "ip", "-batch", "-", input=f"link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0\n")

    def plug(self, connected):
        run("ip", "link", "set", self.link, *(["master", "pods"] if connected else ["nomaster"]))


def serve_dns(server):
    while True:
        query, client = server.recvfrom(1500)
        at, labels = 12, []
        while length := query[at]:
            labels.append(query[at + 1:at + 1 + length].decode())
            at += 1 + length
        known = names.get(".".join(labels), [])
        answers = known if query[at + 1:at + 3] == b"\0\1" else []  # type A
        header = query[:2] + struct.pack("!5H", 0x8580 if known else 0x8583, 1, len(answers), 0, 0)
        server.sendto(header + query[12:at + 5] + b"".join(struct.pack("!3HIH", 0xc00c, 1, 1, 0, 4) + socket.inet_aton(a) for a in answers), client)


os.umask(0o022)
threading.excepthook = crash
run("mount", "--bind", write(TOP / "resolv.conf", f"nameserver {BRIDGE}\n"), "/etc/resolv.conf")
run("mount", "--mkdir", "-t", "tmpfs", "none", "/run/netns")
run("ip", "-batch", "-", input=f"link set lo up\nlink add pods up address 02:00:00:00:00:01 type bridge\naddress add {BRIDGE}/24 dev pods\n")
dns = socket.socket(type=socket.SOCK_DGRAM)
dns.bind((BRIDGE, 53))
background(serve_dns, dns)
