"""Machines without hardware: each is a view of this one whose changes are thrown away, with a network address, a name and what systemctl does of its own."""
import os
import subprocess
import sys
import time


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, **options)


# There is no systemd. This does with a unit what matters of it: its command line, its user and its limit of files. It restarts nothing by itself.
SYSTEMCTL = r"""#!/bin/bash
setting() { sed -n "s/^$1=//p" "/usr/lib/systemd/system/$unit.service"; }
running() { [[ -e /run/$unit.pid && -e /proc/$(cat "/run/$unit.pid")/exe ]]; } # a process that has ended may still have its id, but no program
start() {
	running && return
	file=$(setting EnvironmentFile | head -n 1)
	set -a
	eval "export unit $(setting Environment | tr '\n' ' ')"
	[[ -e ${file#-} ]] && . "${file#-}"
	set +a
	[[ $(setting Type) == oneshot ]] && eval "exec $(setting ExecStart)"
	user=$(setting User | grep . || echo root)
	cd "$(setting WorkingDirectory | grep . || echo /)"
	ulimit -n "$(setting LimitNOFILE | grep . || echo hard)" 2>/dev/null || ulimit -n hard # where root may not have more
	setsid setpriv --reuid "$user" --regid "$user" --clear-groups --reset-env $(eval echo "$(setting ExecStart)") >>"/var/log/$unit.log" 2>&1 </dev/null &
	echo $! >"/run/$unit.pid"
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
	start | stop) $verb ;;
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
for last; do :; done
to=/run/machines/${last%%:*}/${last#*:}
[[ $last == *:* && -d ${to%/*} ]] || exit 1
exec cp "${@:1:$#-1}" "$to"
"""


class Machine:
    """A machine that has what this one has. Its processes end with the check."""

    def __init__(self, views, name, number):
        self.name, self.address, self.root = name, f"10.77.0.{number}", f"{views}/{name}/root"
        for part in ("changes", "work", "root"):
            os.makedirs(f"{views}/{name}/{part}")
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/,upperdir={views}/{name}/changes,workdir={views}/{name}/work", self.root)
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
        run("ip", "netns", "add", name)
        run("ip", "link", "add", f"v{number}", "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", f"v{number}", "master", "machines", "up")
        for command in (["addr", "add", self.address + "/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            run("ip", "-n", name, *command)

    def program(self, name, text):
        """Puts a program in place of the system's."""
        path = f"{self.root}/usr/bin/{name}"
        with open(path, "w") as f:
            f.write(text)
        os.chmod(path, 0o755)

    def type(self, script, limit=600, **options):
        """Has root's shell run a script, and stops where a command fails."""
        with open(f"{self.root}/run/typed", "w") as f:
            f.write(script)
        enter = 'hostname "$1" && cd "$2" && exec chroot . /usr/bin/env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin ' \
            'timeout "$3" bash -c "cd && exec bash -euo pipefail $4 /run/typed"'
        shown = "" if options.get("stdout") else "-x"
        return run("ip", "netns", "exec", self.name, "unshare", "--uts", "sh", "-c", enter, "-", self.name, self.root, str(limit), shown,
                   stdin=subprocess.DEVNULL, **options).stdout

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


def make(views, names):
    """Makes machines that know each other by name."""
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "machines", "type", "bridge")
    run("ip", "link", "set", "machines", "up")
    machines = {name: Machine(views, name, number + 1) for number, name in enumerate(names)}
    for m in machines.values():
        with open(f"{m.root}/etc/hosts", "w") as f:
            f.write("127.0.0.1 localhost\n" + "".join(f"{other.address} {other.name}\n" for other in machines.values()))
        for other in machines.values():
            os.makedirs(f"{m.root}/run/machines/{other.name}")
            run("mount", "--bind", other.root, f"{m.root}/run/machines/{other.name}")
    return machines
