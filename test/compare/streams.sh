#!/usr/bin/env bash
# Streams in brokerd, RabbitMQ and nats-server, one after the other on this machine: publishing with confirms, replay, and 100 readers at the
# tail, with messages of 100 B. Only brokerd syncs before it confirms. Prints the medians in messages a second, beside the goals.
#
#   test/compare/streams.sh [NODES...]     1, 3, or by default both
#
# RUNS (3) and DURATION (3 seconds) apply to each load. BROKERS names those to run; the others show 0. BIN is a directory with brokerd,
# brokerctl, nats and nats-server, which are otherwise built.
. "$(dirname "$0")/common.sh"
(($#)) || set -- 1 3
runs=${RUNS:-3} duration=${DURATION:-3} brokers=${BROKERS:-brokerd RabbitMQ nats-server}
port=${PORT:-17672} window=10000
native=$((port - 120)) # for the stream protocol, as far from AMQP's as by default

if [[ -n ${BIN:-} ]]; then
	ln -s "$BIN"/{brokerd,brokerctl,nats,nats-server} "$work"
else
	build
	[[ $brokers != *nats* ]] || build_nats
fi
[[ $brokers != *RabbitMQ* ]] || need_rabbit
echo '[rabbitmq_stream].' >"$work/plugins"

start() { # BROKER NODES
	case $1:$2 in
	brokerd:1) BROKERD_STREAM_LISTEN=127.0.0.1:$native start_node "$work" node "$port" ;;
	brokerd:3) start_cluster "$work" node "$port" && wait_for $((port + 1)) $((port + 2)) ;;
	RabbitMQ:1) start_rabbit node "$port" ;;
	RabbitMQ:3) start_rabbits node "$port" ;;
	nats-server:[13]) start_nats node "$port" "$2" ;;
	*) echo "there is no setup with $2 nodes of $1" >&2 && exit 64 ;;
	esac
	wait_for "$port"
	[[ $1 == nats-server ]] || wait_for "$native"
}

stop() {
	local p
	for p in "${pids[@]}"; do
		# shellcheck disable=SC2046 # a list
		kill -9 $(family "$p") || true
		wait "$p" || true
	done 2>/dev/null
	pids=()
	unset ERL_EPMD_PORT
	sleep 1
	rm -rf "$work"/node*
}

# load FLAG...: the node that the clients use leads the stream, as RabbitMQ's stream clients arrange it.
load() { perf "$port" --stream --size 100 --queue-arg x-queue-leader-locator=client-local "$@"; }

# measure FILE RUN: appends a figure for each load to FILE.LOAD.
measure() {
	local way flags over=(--stream-uri "rabbitmq-stream://guest:guest@127.0.0.1:$native/")
	for way in native amqp; do
		[[ $way == native ]] && flags=("${over[@]}" -c "$window") || flags=(-c 1000 -q 1000)
		load "${flags[@]}" -u "$way-$2" -y 0 -z "$duration" --keep | rate confirmed >>"$1.publish-$way"
		sync # a broker that does not sync would write during the next load
		load "${flags[@]}" -u "$way-$2" -x 0 -z "$duration" --offset first --drain | rate >>"$1.replay-$way"
	done
	load "${over[@]}" -u "tail-$2" -y 100 -z "$duration" -r 500000 | rate >>"$1.tail"
}

# row NODES LOAD TITLE PEER GOAL
row() {
	touch "$work/$1".{brokerd,"$4"}."$2"
	awk -v nodes="$1" -v title="$3" -v peer="$4" -v goal="$5" -v a="$(median <"$work/$1.brokerd.$2")" -v b="$(median <"$work/$1.$4.$2")" \
		'BEGIN {printf "%5d  %-40s %10d  %-12s %10d %6.2f %5d\n", nodes, title, a, peer, b, b ? a / b : 0, goal}'
}

printf '%5s  %-40s %10s  %-23s %6s %5s\n' nodes "load, on $(nproc) cores" brokerd peer ratio goal
for nodes in "$@"; do
	for broker in $brokers; do
		start "$broker" "$nodes"
		for run in $(seq "$runs"); do
			if [[ $broker == nats-server ]]; then
				"$work/nats" -url "nats://127.0.0.1:$port" -replicas "$nodes" -consumers 0 -size 100 -window "$window" -duration "${duration}s" |
					rate published >>"$work/$nodes.$broker.publish-native"
			else
				measure "$work/$nodes.$broker" "$run"
			fi
		done
		stop
	done
	row "$nodes" publish-native "publish, stream protocol" RabbitMQ 1
	row "$nodes" publish-native "publish, stream protocol" nats-server 3
	row "$nodes" publish-amqp "publish, 0-9-1" RabbitMQ 10
	row "$nodes" replay-amqp "replay, 0-9-1" RabbitMQ 10
	row "$nodes" replay-native "replay, stream protocol" RabbitMQ 1
	row "$nodes" tail "100 readers at the tail, stream protocol" RabbitMQ 1
done
