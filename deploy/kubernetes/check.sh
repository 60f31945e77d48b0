#!/usr/bin/env bash
# Checks the chart on a real API server, the contract of RabbitMQ's operators, and backups in object
# storage. Each check has namespaces of its own, without a route out.
#
#   check.sh                    only installs the tools
#   check.sh PROGRAMS           the short form, for the brokerd and brokerctl in this directory
#   check.sh PROGRAMS COMMIT    also upgrades from that commit, rolls back, scales, and backs up 2 GB
#
# It needs root or sudo, micromamba, and Debian's curl, iproute2, python3-pika and python3-yaml.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
packages=(etcd=3.4.16 kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 seaweedfs=4.18)
tools=${XDG_CACHE_HOME:-~/.cache}/brokerd-kubernetes-$(cksum <<<"${packages[*]}" | cut -d ' ' -f 1)
if [[ ! -e $tools/complete ]]; then
	micromamba create -y -q -p "$tools" -c conda-forge "${packages[@]}"
	touch "$tools/complete"
fi
[[ $# -gt 0 ]] || exit 0

programs=$(realpath "$1") sudo=()
[[ $EUID -eq 0 ]] || sudo=(sudo)
check() {
	"${sudo[@]}" env "PATH=$programs:$tools/bin:/usr/sbin:/usr/bin:/sbin:/bin" timeout 40m /usr/bin/python3 -B "$here/$1_check.py" "${@:2}" 2>&1 | sed -u "s/^/$1: /"
}

chart=() s3=()
if [[ $# -gt 1 ]]; then
	earlier=$(mktemp -d)
	trap 'rm -rf "$earlier"' EXIT
	git -C "$here/../.." archive "$2" | tar -x -C "$earlier"
	CGO_ENABLED=0 go build -C "$earlier" -trimpath -o bin/ ./cmd/...
	chart=(--earlier "$earlier") s3=(--megabytes 2000)
fi
# They mostly wait, so they run side by side.
check chart "${chart[@]}" &
others=($!) status=0
check s3 "${s3[@]}" &
others+=($!)
check operator || status=1
for pid in "${others[@]}"; do wait "$pid" || status=1; done
exit $status
