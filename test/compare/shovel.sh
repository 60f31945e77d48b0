#!/usr/bin/env bash
# Measures shovels. "rate" moves a backlog of persistent 1 KiB messages with on-confirm from one
# brokerd to another, and from one RabbitMQ to another. "dead" shows what 1,000 shovels whose far
# end is down cost a node in its first seconds, when they retry most often.
#
#   test/compare/shovel.sh [rate|dead|all] [RUNS] [MESSAGES]     default: all 3 100000
. "$(dirname "$0")/common.sh"
what=${1:-all} runs=${2:-3} messages=${3:-100000} port=${BROKERD_PORT:-15761}
[[ $what == dead ]] || need_rabbit
build

now() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }

# api PORT METHOD PATH [BODY]: the HTTP listener is three ports above that of AMQP.
api() { curl -sf -u guest:guest -H content-type:application/json -X "$2" ${4:+-d "$4"} "http://127.0.0.1:$(($1 + 3))/api/$3"; }

# serve NAME PORT: a node that answers api.
serve() {
	"$work/brokerd" --data-dir "$work/$1" --amqp-listen "127.0.0.1:$2" --http-listen "127.0.0.1:$(($2 + 3))" \
		--cluster-listen "" --admin-listen "" >"$work/$1.log" 2>&1 &
	pids+=($!)
	until api "$2" GET whoami >/dev/null; do
		kill -0 "${pids[-1]}"
		sleep 0.005
	done
}

stop() {
	kill "${pids[-1]}"
	wait "${pids[-1]}"
	unset 'pids[-1]'
}

# move FROM TO POLL: messages a second, until the shovel at FROM has deleted itself.
move() {
	local begin took deadline=$((SECONDS + 300))
	perf "$1" -y 0 -u moved -s 1024 --persistent -c 1000 -C "$messages" -z 0 --keep >/dev/null
	begin=$(now)
	api "$1" PUT parameters/shovel/%2F/s '{"value": {"src-uri": "amqp://", "src-queue": "moved", "src-delete-after": "queue-length",
		"dest-uri": "'"$(uri "$2")%2F"'", "dest-queue": "moved", "ack-mode": "on-confirm"}}'
	while api "$1" GET parameters/shovel/%2F/s >/dev/null; do
		((SECONDS < deadline))
		sleep "$3"
	done
	took=$(($(now) - begin))
	# Only a run that has moved everything counts.
	api "$2" POST queues/%2F/moved/get '{"count": 1, "ackmode": "ack_requeue_false", "encoding": "base64"}' | grep "\"message_count\":$((messages - 1))," >/dev/null
	api "$2" DELETE queues/%2F/moved
	echo $((messages * 1000 / took))
}

compare_rates() {
	local i ours theirs
	echo '[rabbitmq_management,rabbitmq_shovel].' >"$work/plugins"
	for i in 0 10; do
		serve "node$i" $((port + i))
		start_rabbit "rabbit$i" $((port + 20 + i)) "management.tcp.ip = 127.0.0.1" "management.tcp.port = $((port + 23 + i))"
	done
	wait_for $((port + 20)) $((port + 30)) $((port + 23)) $((port + 33))
	for _ in $(seq "$runs"); do
		move "$port" $((port + 10)) 0.03 >>"$work/ours"
		move $((port + 20)) $((port + 30)) 0.1 >>"$work/theirs"
	done
	ours=$(median <"$work/ours") theirs=$(median <"$work/theirs")
	awk -v a="$ours" -v b="$theirs" 'BEGIN {printf "shovel, msg/s: brokerd %d, RabbitMQ %d, %.1f times\n", a, b, a / b}'
}

# restarts LABEL: the time until the node answers, and what it costs in the next 15 s.
restarts() {
	local begin before
	for _ in $(seq "$runs"); do
		stop
		begin=$(now)
		serve dead "$port"
		echo $(($(now) - begin)) >>"$work/$1.start"
	done
	before=$(ticks "${pids[-1]}")
	sleep 15
	awk -v t=$(($(ticks "${pids[-1]}") - before)) -v n="$1" -v ms="$(median <"$work/$1.start")" -v lines="$(wc -l <"$work/dead.log")" \
		'BEGIN {printf "%4d dead shovels: start %d ms, %.1f%% of a core, %d lines of log\n", n, ms, t / 15, lines}'
}

dead_shovels() {
	serve far $((port + 10))
	stop
	serve dead "$port"
	restarts 0
	seq 1000 | awk -v uri="$(uri $((port + 10)))" '{printf "%s{\"vhost\": \"/\", \"component\": \"shovel\", \"name\": \"s%d\", \"value\": " \
		"{\"src-uri\": \"amqp://\", \"src-queue\": \"q%d\", \"dest-uri\": \"%s\"}}", (NR > 1 ? "," : "{\"parameters\": ["), $1, $1, uri} END {print "]}"}' >"$work/dead.json"
	api "$port" POST definitions "@$work/dead.json" >/dev/null
	restarts 1000
	stop
}

[[ $what == rate ]] || dead_shovels
[[ $what == dead ]] || compare_rates
