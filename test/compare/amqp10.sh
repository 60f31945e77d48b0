#!/usr/bin/env bash
# AMQP 1.0 on one node of brokerd and of RabbitMQ, in turn, with one producer and one consumer. Beside them run brokerd over 0-9-1, and
# Debian's ActiveMQ over OpenWire, if it is installed. Prints the medians in messages received a second. The goals are 10 times RabbitMQ, and
# half of the rate over 0-9-1.
#
#   test/compare/amqp10.sh [settled|classic|quorum...]     by default all
#
# RUNS (3) and DURATION (3 seconds) apply to each load. PEERS names the other brokers. BIN is a directory with brokerd and brokerctl, which
# are otherwise built.
. "$(dirname "$0")/common.sh"
(($#)) || set -- settled classic quorum
runs=${RUNS:-3} duration=${DURATION:-3} peers=${PEERS-RabbitMQ ActiveMQ} port=${PORT:-18672}
durable="--size 1024 --persistent -c 1000 -q 1000"
declare -A flags=([settled]="--size 16 -a" [classic]=$durable [quorum]="$durable --queue-arg x-queue-type=quorum")
declare -A openwire=([settled]="size=16" [classic]="size=1024 window=1000")
declare -A title=([settled]="16 B settled" [classic]="1 KiB durable, classic" [quorum]="1 KiB durable, quorum")

build
start_node "$work" node "$port"
if [[ $peers == *RabbitMQ* ]]; then
	need_rabbit
	start_rabbit rabbit $((port + 10))
	wait_for $((port + 10))
fi
if [[ $peers == *ActiveMQ* ]] && has_activemq; then
	start_activemq activemq $((port + 20))
	wait_for $((port + 20))
else
	openwire=()
fi
wait_for "$port"

printf '%-24s %10s %10s %6s %10s %6s %10s %6s\n' "load, on $(nproc) cores" "1.0" RabbitMQ ratio "our 0-9-1" ratio ActiveMQ ratio
for load in "$@"; do
	read -ra these <<<"${flags[$load]} -z $duration"
	touch "$work/$load".{rabbit,activemq}
	for _ in $(seq "$runs"); do
		perf "$port" "${these[@]}" --amqp10 | rate >>"$work/$load.new"
		perf "$port" "${these[@]}" | rate >>"$work/$load.old"
		[[ $peers != *RabbitMQ* ]] || perf $((port + 10)) "${these[@]}" --amqp10 | rate >>"$work/$load.rabbit"
		# shellcheck disable=SC2086 # a list
		[[ -z ${openwire[$load]:-} ]] ||
			"${activemq_load[@]}" "tcp://127.0.0.1:$((port + 20))" "$duration" ${openwire[$load]} 2>>"$work/load.err" | rate >>"$work/$load.activemq"
	done
	for column in new rabbit old activemq; do median <"$work/$load.$column"; done | awk -v title="${title[$load]}" '
		NR == 1 { printf "%-24s %10d", title, ours = $1; next }
		{ if ($1) printf " %10d %6.2f", $1, ours / $1; else printf " %10s %6s", "-", "-" }
		END { print "" }'
done
