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

# build makes brokerd and brokerctl, unless BIN names a directory that has them.
build() { if [[ -n ${BIN:-} ]]; then ln -s "$BIN"/{brokerd,brokerctl} "$work"; else go build -o "$work/" ./cmd/brokerd ./cmd/brokerctl; fi; }

# fetch_jars FOLDER FILE: writes the class path of the folder's pom.xml to the file.
fetch_jars() {
	MAVEN_OPTS=-XX:TieredStopAtLevel=1 mvn -B -q -f "test/compare/$1" \
		org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath "-Dmdep.outputFile=$2" >&2
}

# start_node DIR NAME PORT: a lone node of the brokerd in DIR, with its data in $work/NAME.
start_node() {
	"$1/brokerd" --data-dir "$work/$2" --amqp-listen "127.0.0.1:$3" --cluster-listen "" --admin-listen "" --http-listen "" >"$work/$2.log" 2>&1 &
	pids+=($!)
}

# start_cluster DIR NAME PORT: three nodes of the brokerd in DIR; clients use PORT and the two after it. Those for HTTP are 10,000 higher, and have to
# stay below 32768: from there on Linux gives ports to outgoing connections.
start_cluster() {
	local plain=() # as in production; earlier releases lack the setting
	! grep -q BROKERD_UNDO_DEFAULT "$1/brokerd" || plain=(BROKERD_UNDO_DEFAULT=0s)
	env "${plain[@]}" "$1/brokerd" dev --dir "$work/$2" --port-offset $(($3 - 5672)) >"$work/$2.log" 2>&1 &
	pids+=($!)
}

# start_member NAME PORT I [FLAG...]: node I, from 0 to 2, of a cluster whose nodes are processes of this script, with its data in $work/NAMEI.
# Clients use PORT + 10 * I. The next two ports are for the other nodes and for HTTP. launcher is a command that runs the node, if any.
launcher=()
start_member() {
	local at=$(($2 + 10 * $3))
	BROKERD_CLUSTER_SECRET=brokers-are-compared "${launcher[@]}" "$work/brokerd" --data-dir "$work/$1$3" --node-name "$1$3" --amqp-listen "127.0.0.1:$at" \
		--cluster-listen "127.0.0.1:$((at + 1))" --http-listen "127.0.0.1:$((at + 2))" --admin-listen "" \
		--cluster-initial "127.0.0.1:$(($2 + 1)),127.0.0.1:$(($2 + 11)),127.0.0.1:$(($2 + 21))" "${@:4}" >>"$work/$1$3.log" 2>&1 &
	pids+=($!)
}

# end PID...: kills processes of this script, with their children.
end() {
	local p i
	for p in "$@"; do
		# shellcheck disable=SC2046 # a list
		kill -9 $(family "$p") || true
		wait "$p" || true
		for i in "${!pids[@]}"; do [[ ${pids[i]} != "$p" ]] || unset 'pids[i]'; done
	done 2>/dev/null
	pids=("${pids[@]}")
}

# use_tls makes certificates. Nodes that start afterwards use TLS between them, and RabbitMQ offers it to clients 3 ports above its own.
tls=
use_tls() {
	local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2) files
	tls=$work/tls
	"${new[@]}" -subj /CN=authority -keyout "$tls.ca.key" -out "$tls.ca" 2>"$tls.err"
	"${new[@]}" -subj /CN=localhost -keyout "$tls.key" -out "$tls.cert" -CA "$tls.ca" -CAkey "$tls.ca.key" -addext basicConstraints=CA:FALSE \
		-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext extendedKeyUsage=serverAuth,clientAuth 2>"$tls.err"
	files="[{cacertfile, \"$tls.ca\"}, {certfile, \"$tls.cert\"}, {keyfile, \"$tls.key\"}, {verify, verify_peer}]"
	echo "[{server, $files}, {client, $files}]." >"$tls.erlang"
	erlang_flags+=" -proto_dist inet_tls -ssl_dist_optfile $tls.erlang"
	export {SSL_CERT_FILE,BROKERD_CLUSTER_TLS_CA}="$tls.ca" BROKERD_{AMQP,CLUSTER}_TLS_CERT="$tls.cert" BROKERD_{AMQP,CLUSTER}_TLS_KEY="$tls.key"
}
erlang_flags="-kernel inet_dist_use_interface {127,0,0,1} ${RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS:-}"

# The peer is RabbitMQ from conda-forge, in the user's cache. RABBITMQ_PREFIX names another
# installation: the directory that has lib/rabbitmq, such as /usr for Debian's package.
rabbit_release=4.2.5
rabbit_prefix=${RABBITMQ_PREFIX:-${XDG_CACHE_HOME:-$HOME/.cache}/rabbitmq-$rabbit_release}

# find_rabbit sets rabbit to the server's program, or to nothing if it is not installed.
find_rabbit() {
	for rabbit in "$rabbit_prefix"/lib/rabbitmq/{sbin,bin}/rabbitmq-server ""; do
		[[ ! -x $rabbit ]] || break
	done
}
find_rabbit

# need_rabbit installs the peer if it is missing, or ends the script.
need_rabbit() {
	if [[ -z $rabbit && -z ${RABBITMQ_PREFIX:-} ]] && command -v micromamba >/dev/null; then
		echo "installing RabbitMQ $rabbit_release in $rabbit_prefix" >&2
		micromamba create -y -q -p "$rabbit_prefix" -c conda-forge "rabbitmq-server=$rabbit_release" >&2
		find_rabbit
	fi
	[[ -z $rabbit ]] || return 0
	echo "no RabbitMQ in $rabbit_prefix: set RABBITMQ_PREFIX to an installation, or leave it unset and install micromamba" >&2
	exit 69
}

# start_rabbit NAME PORT [LINE...]: the node NAME@localhost, with these lines in its configuration. It also takes the two ports after PORT, and
# the environment is that of its tools afterwards.
start_rabbit() {
	if [[ -z ${ERL_EPMD_PORT:-} ]]; then
		export HOME=$work ERL_EPMD_PORT=$(($2 + 1)) ERL_EPMD_ADDRESS=127.0.0.1 LANG=C.UTF-8 PATH=${rabbit%/*}:$rabbit_prefix/bin:$PATH
		# Nodes that start together would each write a cookie of their own.
		(umask 077 && od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >"$work/.erlang.cookie")
		epmd -port "$ERL_EPMD_PORT" -address 127.0.0.1 >/dev/null 2>&1 &
		pids+=($!)
	fi
	printf '%s\n' "listeners.tcp.default = 127.0.0.1:$2" "${@:3}" >"$work/$1.conf"
	! grep -qs rabbitmq_stream "$work/plugins" || echo "stream.listeners.tcp.1 = 127.0.0.1:$(($2 - 120))" >>"$work/$1.conf"
	[[ -z $tls ]] || printf '%s\n' "listeners.ssl.1 = 127.0.0.1:$(($2 + 3))" ssl_options.{"cacertfile = $tls.ca","certfile = $tls.cert","keyfile = $tls.key"} \
		"ssl_options.verify = verify_none" >>"$work/$1.conf"
	export RABBITMQ_NODENAME=$1@localhost RABBITMQ_MNESIA_BASE=$work/$1.mnesia RABBITMQ_LOG_BASE=$work/$1.logs RABBITMQ_CONFIG_FILE=$work/$1.conf \
		RABBITMQ_ENABLED_PLUGINS_FILE=$work/plugins RABBITMQ_DIST_PORT=$(($2 + 2)) RABBITMQ_PID_FILE=$work/$1.pid \
		RABBITMQ_CONF_ENV_FILE=$work/env RABBITMQ_{SERVER_ADDITIONAL,CTL}_ERL_ARGS="$erlang_flags"
	"$rabbit" >"$work/$1.log" 2>&1 &
	pids+=($!)
}

# start_rabbits NAME PORT: a cluster of NAME1 to NAME3, with ports 10 apart. It waits for all three.
start_rabbits() {
	local i peers=("cluster_formation.peer_discovery_backend = classic_config")
	for i in 1 2 3; do peers+=("cluster_formation.classic_config.nodes.$i = $1$i@localhost"); done
	for i in 1 2 3; do start_rabbit "$1$i" $(($2 + 10 * (i - 1))) "${peers[@]}"; done
	wait_for "$2" $(($2 + 10)) $(($2 + 20))
	rabbitmqctl -q await_online_nodes 3 --timeout 60 >&2
}

# wait_for PORT...: until somebody listens at each.
wait_for() {
	local port
	for port in "$@"; do
		for _ in $(seq 900); do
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

# disk BYTES WINDOW: bodies a second that the disk takes with one synced, direct write for each
# window, rounded up to 4 KiB. It overwrites a preallocated file with 128 MiB or 1,000 windows. The
# data is random, because a virtual disk may skip zeros.
disk() {
	local size=$((128 << 20)) block=$((($1 * $2 + 4095) / 4096 * 4096))
	local windows=$((size / block < 1000 ? size / block : 1000))
	if [[ ! -e $work/disk ]]; then
		head -c $size /dev/urandom | tee "$work/random" >"$work/disk"
		sync "$work/random" "$work/disk"
		dd if="$work/disk" iflag=nocache count=0 status=none
	fi
	LC_ALL=C dd if="$work/random" of="$work/disk" bs=$block count=$windows conv=notrunc oflag=direct,dsync 2>"$work/disk.err"
	awk -v n=$((windows * $2)) '/copied/ {print int(n / $(NF-3))}' "$work/disk.err"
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

# value OBJECT FIELD: a number out of the JSON that perf has written to $work/report; nothing if the object is null.
value() { awk -v object="  \"$1\": {" -v field="\"$2\":" '$0 == object {inside = 1} inside && $1 == field {sub(",", "", $2); print $2; exit}' "$work/report"; }

# rounded NUMBER [DIVISOR]: two significant digits, with commas; a dash if the divisor is 0.
rounded() {
	awk -v n="$1" -v d="${2:-1}" '
		function grouped(n) { return n < 1000 ? n : sprintf("%s,%03d", grouped(int(n / 1000)), n % 1000) }
		BEGIN {
			if (d == 0) { print "-"; exit }
			n = sprintf("%.2g", n / d) + 0
			print (n >= 10 || n == 0 ? grouped(n) : n < 0 ? n : n < 0.01 ? "<0.01" : sprintf("%#.2g", n))
		}'
}

machine() { echo "$(nproc) cores ($(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo))"; }

# cells CELL...: a row of a Markdown table. heading is for the first one.
cells() { printf '| %s ' "$@" && echo '|'; }
heading() { cells "$@" && cells "${@/*/---}"; }
