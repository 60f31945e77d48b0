"""SeaweedFS as S3-compatible storage with TLS, on the sandbox's loopback."""
import contextlib
import json
import socket

from sandbox import BRIDGE, TOP, attempt, background, certificate, spawn, until, write

KEYS = {"AWS_ACCESS_KEY_ID": "test-key", "AWS_SECRET_ACCESS_KEY": "test-secret"}
PORT = 8333
URL = f"https://127.0.0.1:{PORT}"
# The store makes sockets with fixed names in /tmp, which two checks must not share. The program may
# be in there too, so it is opened first.
WEED = ["unshare", "--mount", "sh", "-ec", 'exec 3<"$(command -v weed)"; mount -t tmpfs none /tmp; exec /proc/self/fd/3 "$@"', "-"]


class Store:
    """It has the bucket "backups"."""

    def __init__(self):
        self.ca, self.cert, self.key = certificate("127.0.0.1", BRIDGE)
        self.environment = KEYS | {"AWS_ENDPOINT_URL": URL, "AWS_CA_BUNDLE": str(self.ca)}
        self.users = write(TOP / "store/users.json", json.dumps({"identities": [{
            "name": "test", "actions": ["Admin", "Read", "Write", "List"], "credentials": [dict(zip(["accessKey", "secretKey"], KEYS.values()))]}]}))
        self.start()

    def start(self):
        self.process = spawn(
            "store", "env", "WEED_MASTER_VOLUME_GROWTH_COPY_1=1",
            *WEED, "-logtostderr", "server", f"-dir={TOP}/store", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
            "-master.electionTimeout=1s", "-master.volumeSizeLimitMB=1000", "-volume.max=50", "-s3", f"-s3.port={PORT}", "-s3.port.iceberg=0",
            f"-s3.config={self.users}", f"-s3.cert.file={self.cert}", f"-s3.key.file={self.key}", cwd=TOP / "store")

    def ready(self):
        def writable():
            assert self.process.poll() is None, "the store has ended"
            self.request("PUT", "")
            return self.request("PUT", "/ready", "--data", "x" * 4096).returncode == 0
        until("the store", writable)

    def request(self, method, path, *options):
        return attempt("curl", "--silent", "--fail", "--max-time", 30, "--cacert", self.ca, "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(KEYS.values()),
                       "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--request", method, *options, f"{URL}/backups{path}")

    def for_pods(self):
        """Returns a URL on the bridge that leads to the store."""
        def copy(source, target):
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    target.sendall(data)
                target.shutdown(socket.SHUT_WR)

        def relay(server):
            while True:
                ends = server.accept()[0], socket.create_connection(("127.0.0.1", PORT))
                background(copy, *ends)
                background(copy, *reversed(ends))
        background(relay, socket.create_server((BRIDGE, PORT)))
        return f"https://{BRIDGE}:{PORT}"
