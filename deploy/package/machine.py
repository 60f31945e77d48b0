"""Machines without hardware: each is a view of this one whose changes are thrown away, with a network address, a name and what systemctl does of its own."""
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

SUBNET = "10.77.0"
NAME_SERVER = f"{SUBNET}.254"


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, **options)


# There is no systemd. This does with a unit what matters of it: its command line, its user and its limit of files. It restarts nothing by itself.
SYSTEMCTL = r"""#!/bin/bash
setting() { sed -n "s/^$1=//p" "/usr/lib/systemd/system/$unit.service"; }
running() { [[ -e /run/$unit.pid && -e /proc/$(cat "/run/$unit.pid")/exe ]]; } # a process that has ended may still have its id, but no program
environment() {
	file=$(setting EnvironmentFile | head -n 1)
	set -a
	eval "export unit $(setting Environment | tr '\n' ' ')"
	[[ -e ${file#-} ]] && . "${file#-}"
	set +a
}
start() {
	running && return
	environment
	[[ $(setting Type) == forking ]] && { eval "$(setting ExecStart)" >>"/var/log/$unit.log" 2>&1; return; }
	[[ $(setting Type) == oneshot ]] && eval "exec $(setting ExecStart)"
	user=$(setting User | grep . || echo root)
	cd "$(setting WorkingDirectory | grep . || echo /)"
	ulimit -n "$(setting LimitNOFILE | grep . || echo hard)" 2>/dev/null || ulimit -n hard # where root may not have more
	setsid setpriv --reuid "$user" --regid "$user" --clear-groups --reset-env $(eval echo "$(setting ExecStart)") >>"/var/log/$unit.log" 2>&1 </dev/null &
	echo $! >"/run/$unit.pid"
}
reload() {
	running || exit 1
	environment
	MAINPID=$(cat "/run/$unit.pid") bash -ec "$(setting ExecReload)" || exit
}
stop() {
	running || return 0
	kill "$(cat "/run/$unit.pid")"
	for _ in {1..600}; do
		running || return 0
		sleep 0.1
	done
	echo "$unit does not end" >&2
	exit 1
}
verb=$1 now=
shift
echo "$verb $*" >>/var/log/systemctl.log
for unit; do
	case $unit in
	--now) now=yes && continue ;;
	--signal=*) signal=${unit#*=} && continue ;;
	--*) continue ;;
	*.timer) [[ -e /usr/lib/systemd/system/$unit ]] && continue || exit 5 ;;
	esac
	unit=${unit%.service}
	case $verb in
	start | stop | reload) $verb ;;
	restart) stop && start ;;
	enable) [[ -z $now ]] || start ;;
	disable) [[ -z $now ]] || stop ;;
	is-active) running || exit 3 ;;
	kill) running && kill -s "$signal" "$(cat "/run/$unit.pid")" ;;
	*) echo "systemctl $verb is not known here" >&2 && exit 1 ;;
	esac
done
"""

# There is no network to install from: what the documents install is there already.
APT_GET = r"""#!/bin/bash
exec dpkg --status "${@:$#}" >/dev/null
"""

# Nor is there sshd: the other machines' files are below /run/machines.
SCP = r"""#!/bin/bash
[[ $# == 2 && $1 == *:* ]] && exec cp "/run/machines/${1%%:*}/${1#*:}" "$2"
for last; do :; done
to=/run/machines/${last%%:*}/${last#*:}
[[ $last == *:* && -d ${to%/*} ]] || exit 1
exec cp "${@:1:$#-1}" "$to"
"""


class Machine:
    """A machine that has what this one has. Its processes end with the check."""

    def __init__(self, views: str, name: str, number: int) -> None:
        view = f"{views}/{number}"
        self.name, self.address, self.root = name, f"{SUBNET}.{number}", f"{view}/root"
        for part in ("changes", "work", "root"):
            os.makedirs(f"{view}/{part}")
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/,upperdir={view}/changes,workdir={view}/work", self.root)
        run("mount", "-t", "proc", "proc", f"{self.root}/proc")
        run("mount", "--rbind", "/dev", f"{self.root}/dev")
        for directory in ("tmp", "run"):
            run("mount", "-t", "tmpfs", "tmpfs", f"{self.root}/{directory}")
        os.makedirs(f"{self.root}/run/systemd/system")
        if os.path.exists(f"{self.root}/var/lib/man-db/auto-update"):
            os.remove(f"{self.root}/var/lib/man-db/auto-update")  # with each package an index of all manuals is made otherwise
        self.program("systemctl", SYSTEMCTL)
        self.program("apt-get", APT_GET)
        self.program("scp", SCP)
        self.write("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {name}\n")  # as Debian's installer does
        self.write("/etc/resolv.conf", f"nameserver {NAME_SERVER}\n")
        run("ip", "netns", "add", name)
        run("ip", "link", "add", f"v{number}", "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", f"v{number}", "master", "machines", "up")
        for command in (["addr", "add", self.address + "/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            run("ip", "-n", name, *command)

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        """Replaces a file. It follows no link there, which could lead out of the machine."""
        file = Path(self.root + path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def program(self, name: str, text: str) -> None:
        """Puts a program in place of the system's."""
        self.write(f"/usr/bin/{name}", text, 0o755)

    def command(self, *words: str) -> list[str]:
        """Returns the command line that runs a program on this machine, in root's home."""
        enter = 'hostname "$1" && cd "$2" && shift 2 && exec chroot . /usr/bin/env -i -C /root ' \
            'HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@"'
        return ["nsenter", f"--net=/run/netns/{self.name}", "unshare", "--uts", "sh", "-c", enter, "-", self.name, self.root, *words]

    def type(self, script, limit=600, **options):
        """Has root's shell run a script, and stops where a command fails."""
        flags = "-euo" if options.get("stdout") else "-xeuo"
        command = self.command("timeout", str(limit), "bash", flags, "pipefail", "-c", script)
        return run(*command, stdin=subprocess.DEVNULL, **options).stdout

    def power_off(self) -> None:
        """Ends all processes of the machine, without a word to the others."""
        run("ip", "-n", self.name, "link", "set", "eth0", "down")
        for pid in run("ip", "netns", "pids", self.name, stdout=subprocess.PIPE).stdout.split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    def read(self, script):
        """Returns what a script prints."""
        return self.type(script, stdout=subprocess.PIPE).strip()

    def until(self, script, what, limit=60):
        """Waits until a script succeeds."""
        end = time.monotonic() + limit
        while not self.succeeds(script):
            assert time.monotonic() < end, f"{self.name}: {what} did not come about in {limit} s"
            time.sleep(0.2)

    def succeeds(self, script):
        try:
            self.type(script, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        except subprocess.CalledProcessError:
            return False
        return True

    def log(self):
        """Shows the end of what the services wrote."""
        for file in sorted(os.listdir(f"{self.root}/var/log")):
            if file in ("brokerd.log", "prometheus.log", "haproxy.log"):
                with open(f"{self.root}/var/log/{file}") as f:
                    print(f"-- {self.name}: {file}\n" + f.read()[-3000:], file=sys.stderr)


class Network(dict[str, Machine]):
    """Machines by name, on one switch with a name server. It needs namespaces of its own."""

    def __init__(self, views: str) -> None:
        super().__init__()
        self.views = views
        self.numbers = iter(range(1, 254))
        self.records = Path(views, "records")
        self.records.touch()
        run("ip", "link", "set", "lo", "up")
        # A bridge without its own hardware address would change it as machines come and go.
        run("ip", "link", "add", "machines", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{NAME_SERVER}/24", "dev", "machines")
        run("dnsmasq", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/", "--user=root",
            f"--addn-hosts={self.records}", f"--pid-file={views}/dnsmasq.pid", f"--log-facility={views}/dnsmasq.log")

    def add(self, name: str) -> Machine:
        """Makes a machine with a new address. An earlier one of that name is thrown away."""
        if name in self:
            self[name].power_off()
            run("ip", "netns", "delete", name)
        new = self[name] = Machine(self.views, name, next(self.numbers))
        for other in self.values():
            for host, guest in {(new, other), (other, new)}:
                run("mount", "--mkdir", "--bind", guest.root, f"{host.root}/run/machines/{guest.name}")
        self.publish()
        return new

    def readdress(self, name: str) -> None:
        """Gives a machine a new address."""
        self[name].address = f"{SUBNET}.{next(self.numbers)}"
        run("ip", "-4", "-n", name, "address", "flush", "dev", "eth0")
        run("ip", "-n", name, "address", "add", f"{self[name].address}/24", "dev", "eth0")
        self.publish()

    def publish(self) -> None:
        self.records.write_text("".join(f"{m.address} {m.name}\n" for m in self.values()))
        os.kill(int(Path(self.views, "dnsmasq.pid").read_text()), signal.SIGHUP)
