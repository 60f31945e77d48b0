#!/usr/bin/env bash
# MQTT 3.1.1 with clean sessions on one node of brokerd, RabbitMQ and mosquitto, in turn.
#
#   test/compare/mqtt.sh [rates|clients...]     by default both
#
# rates: messages of 64 bytes received a second, at QoS 0 and 1, from one publisher to 1 and to 1,000 subscribers. Every broker may have 1,000
# messages in flight to a subscriber, and the publisher has 100. The goals are 10 times RabbitMQ and twice mosquitto.
# clients: CLIENTS (10000) connect, subscribe to topics of their own and idle, on a fresh broker. The goals are 3 s, 10 KB a client, and at most
# ten times the cost for ten times the subscriptions. brokerd gets all connections at once, the others 100 at a time: that is what their listen
# backlogs hold. A broker that needs more than 30 s shows dashes.
#
# RUNS (1) and DURATION (3 seconds) apply to each rate. PEERS names the other brokers. BIN is a directory with brokerd and brokerctl, which are
# otherwise built.
. "$(dirname "$0")/common.sh"
(($#)) || set -- rates clients
runs=${RUNS:-1} duration=${DURATION:-3} clients=${CLIENTS:-10000} port=${PORT:-18672}
read -ra brokers <<<"brokerd ${PEERS-RabbitMQ mosquitto}"
PATH=$PATH:/usr/sbin
ulimit -n "$(ulimit -Hn)"

build
[[ ${brokers[*]} != *RabbitMQ* ]] || need_rabbit

# start BROKER: a fresh one, whose MQTT port is $port and whose process is $broker.
start() {
	port=$((port + 10))
	case $1 in
	brokerd) BROKERD_MQTT_LISTEN=127.0.0.1:$port start_node "$work" "node$port" $((port + 1)) ;;
	RabbitMQ)
		echo '[rabbitmq_mqtt].' >"$work/plugins"
		start_rabbit "rabbit$port" $((port + 1)) "mqtt.listeners.tcp.1 = 127.0.0.1:$port" "mqtt.prefetch = 1000" "log.file.level = error"
		;;
	mosquitto)
		printf '%s\n' "listener $port 127.0.0.1" "allow_anonymous true" "max_inflight_messages 1000" "log_type error" >"$work/mosquitto.conf"
		mosquitto -c "$work/mosquitto.conf" >"$work/mosquitto.log" 2>&1 &
		pids+=($!)
		;;
	esac
	broker=${pids[-1]}
	wait_for "$port"
	load=("$work/brokerctl" perf --uri "mqtt://guest:guest@127.0.0.1:$port")
}

# stop kills the broker, which could take minutes to work off what it was sent.
stop() {
	# shellcheck disable=SC2046 # a list
	{ kill -9 $(family "$broker"); wait "$broker"; } 2>/dev/null || true
}

rates() {
	local name subscribers qos run
	for name in "${brokers[@]}"; do
		for qos in 0 1; do
			start "$name"
			for subscribers in 1 1000; do
				for run in $(seq "$runs"); do
					"${load[@]}" --no-progress -z "$duration" -s 64 -u "perf/$subscribers/$run" -y $subscribers --qos $qos -c $((100 * qos)) 2>>"$work/perf.err" | rate
				done | median >>"$work/rates.$qos.$subscribers"
			done
			stop
		done
	done
	printf '%-20s %10s' "load, on $(nproc) cores" brokerd
	for name in "${brokers[@]:1}"; do printf ' %10s %7s' "$name" ratio; done
	for qos in 0 1; do
		for subscribers in 1 1000; do
			printf '\n%-20s' "QoS $qos, 1 to $subscribers"
			awk 'NR == 1 { printf " %10d", ours = $1; next } { printf " %10d %7s", $1, $1 ? sprintf("%.1f", ours / $1) : "-" }' "$work/rates.$qos.$subscribers"
		done
	done
	echo
}

# storm BROKER SUBSCRIPTIONS AHEAD: a row of clients. The first line of progress shows that all have subscribed and idled for 7 s. Like the
# pause before, that lets a broker return the memory that it needed only for a moment.
storm() {
	local memory cpu generator
	start "$1"
	"${load[@]}" -C 1 >/dev/null 2>>"$work/perf.err"
	sleep 7
	memory=$(resident "$broker") cpu=$(ticks "$broker")
	timeout -s KILL 38 "${load[@]}" -x 0 -y "$clients" --queues $((clients * $2)) -u devices/%d/commands --connect-ahead "$3" -i 7 -z 8 \
		>"$work/storm$port" 2>>"$work/perf.err" &
	generator=$! pids+=($!)
	{ while [[ ! -s $work/storm$port ]] && kill -0 $generator; do sleep 0.1; done; } 2>/dev/null
	memory=$(($(resident "$broker") - memory)) cpu=$(($(ticks "$broker") - cpu))
	printf '%-20s %14d' "$1" $((clients * $2))
	if wait $generator 2>/dev/null; then
		awk -v memory=$memory -v cpu=$cpu '/^connected/ { printf " %8.2f %8.2f %12.1f\n", $5, cpu / 100, memory * 1048.576 / $2 }' "$work/storm$port"
	else
		printf ' %8s %8s %12s\n' - - -
	fi
	stop
}

clients() {
	local name
	printf '%-20s %14s %8s %8s %12s\n' "$clients clients" subscriptions seconds "CPU s" "KB a client"
	storm brokerd 1 "$clients"
	storm brokerd 10 "$clients"
	for name in "${brokers[@]:1}"; do storm "$name" 1 100; done
}

for part in "$@"; do
	case $part in
	rates) rates ;;
	clients) clients ;;
	*) echo "$part is neither rates nor clients" >&2 && exit 64 ;;
	esac
done
