# What the scripts in this folder share; each sources it first. All servers listen on loopback, keep their data in a temporary directory, and
# are ended by their pids when the script ends. If it fails, the ends of their logs are shown.
# shellcheck shell=bash
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

work=$(mktemp -d)
pids=() # of everything in the background; the latest is ${pids[-1]}
cleanup() {
	local status=$?
	[[ $status -eq 0 ]] || tail -n 5 "$work"/*.err "$work"/*.log >&2 2>/dev/null || true
	for p in "${pids[@]}"; do kill "$p" 2>/dev/null || true; done
	for p in "${pids[@]}"; do wait "$p" 2>/dev/null || true; done
	rm -rf "$work"
}
trap cleanup EXIT

export BROKERD_LOG_LEVEL=warn
export -n BROKERD_PORT # it is for the scripts: brokerd takes no variable that it does not know
build() { go build -o "$work/" ./cmd/brokerd ./cmd/brokerctl; }

# build_nats makes nats-server and its load generator. It comes before start_rabbit, which changes HOME and so where Go looks for modules.
build_nats() { go build -C test/compare/nats -o "$work/" . github.com/nats-io/nats-server/v2; }

# start_node DIR NAME PORT: a lone node of the brokerd in DIR, with its data in $work/NAME.
start_node() {
	"$1/brokerd" --data-dir "$work/$2" --amqp-listen "127.0.0.1:$3" --cluster-listen "" --admin-listen "" --http-listen "" >"$work/$2.log" 2>&1 &
	pids+=($!)
}

# start_cluster DIR NAME PORT: three nodes of the brokerd in DIR; clients use PORT and the two after it. Those for HTTP are 10,000 higher, and have to
# stay below 32768: from there on Linux gives ports to outgoing connections.
start_cluster() {
	"$1/brokerd" dev --dir "$work/$2" --port-offset $(($3 - 5672)) >"$work/$2.log" 2>&1 &
	pids+=($!)
}

# rabbit is RabbitMQ's server, Debian's package for preference; empty where there is none.
rabbit=$(ls /usr/lib/rabbitmq/bin/rabbitmq-server 2>/dev/null || command -v rabbitmq-server || true)
need_rabbit() { [[ -n $rabbit ]] || { echo "rabbitmq-server is not installed" >&2; exit 69; }; }

# start_rabbit NAME PORT [LINE...]: the node NAME@localhost, with these lines in its configuration. It also takes the two ports after PORT, and
# the environment is that of its tools afterwards.
start_rabbit() {
	if [[ -z ${ERL_EPMD_PORT:-} ]]; then
		export HOME=$work ERL_EPMD_PORT=$(($2 + 1))
		epmd -port "$ERL_EPMD_PORT" -address 127.0.0.1 >/dev/null 2>&1 &
		pids+=($!)
	fi
	printf '%s\n' "listeners.tcp.default = 127.0.0.1:$2" "${@:3}" >"$work/$1.conf"
	export RABBITMQ_NODENAME=$1@localhost RABBITMQ_MNESIA_BASE=$work/$1.mnesia RABBITMQ_LOG_BASE=$work/$1.logs RABBITMQ_CONFIG_FILE=$work/$1.conf \
		RABBITMQ_ENABLED_PLUGINS_FILE=$work/plugins RABBITMQ_DIST_PORT=$(($2 + 2)) RABBITMQ_PID_FILE=$work/$1.pid \
		RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_use_interface {127,0,0,1}"
	"$rabbit" >"$work/$1.log" 2>&1 &
	pids+=($!)
}

# wait_for PORT...: until somebody listens at each.
wait_for() {
	local port
	for port in "$@"; do
		for _ in $(seq 300); do
			(exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null && continue 2
			sleep 0.2
		done
		echo "nothing listens on port $port" >&2
		exit 70
	done
}

uri() { echo "amqp://guest:guest@127.0.0.1:$1/"; }

# perf PORT FLAG...: a run of the load generator.
perf() { "$work/brokerctl" perf --no-progress --uri "$(uri "$1")" "${@:2}" 2>>"$work/perf.err"; }

# disk BYTES WINDOW: bodies a second that are appended to a file, with a sync for each window of them. It writes 256 MiB or 1,000 windows.
disk() {
	local windows=$(((256 << 20) / ($1 * $2)))
	((windows <= 1000)) || windows=1000
	LC_ALL=C dd if=/dev/zero of="$work/disk" bs=$(($1 * $2)) count=$windows oflag=dsync 2>&1 |
		awk -v n=$((windows * $2)) '/copied/ {print int(n / $(NF-3))}'
	rm "$work/disk"
}

# family PID: the process and all that descend from it.
family() {
	local p
	echo "$1"
	for p in $(pgrep -P "$1"); do family "$p"; done
}

# ticks PID: CPU time of a process and its family, in hundredths of a second.
ticks() {
	local p sum=0 stat
	for p in $(family "$1"); do
		stat=$(cat "/proc/$p/stat" 2>/dev/null) || continue
		read -ra stat <<<"${stat##*) }"
		sum=$((sum + stat[11] + stat[12]))
	done
	echo "$sum"
}

# resident PID: memory of a process and its family, in MiB.
resident() {
	local p
	for p in $(family "$1"); do cat "/proc/$p/status" 2>/dev/null || true; done | awk '/^VmRSS/ {sum += $2} END {print int(sum / 1024)}'
}

# rate [published]: messages per second, from what perf prints.
rate() { awk -v what="^${1:-received}" '$0 ~ what {for (i = 1; i < NF; i++) if ($(i+1) == "on") {sub("/s", "", $i); print $i}}'; }

# percentile p50|p99: of the latency in ms, from what perf prints.
percentile() {
	awk -v p="$1" '/^latency/ {for (i = 1; i < NF; i++) if ($i == p) {v = $(i+1); f = v ~ /us$/ ? 0.001 : v ~ /ms$/ ? 1 : 1000; print v * f}}'
}

# median: of the numbers on standard input, one a line; 0 if there are none.
median() { sort -g | awk -v OFMT=%.10g '{v[NR]=$1} END {if (NR) print NR%2 ? v[(NR+1)/2] : (v[NR/2]+v[NR/2+1])/2; else print 0}'; }
