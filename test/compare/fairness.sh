#!/usr/bin/env bash
# Publishers at full speed beside consumers: what the consumers get, what they get while nobody publishes, what a bystander's messages have to
# wait, and the memory that the broker has 10 s afterwards. With a second build, and with RabbitMQ where that is installed, all are measured in
# turn, so that a noisy machine treats them alike. Prints medians of the runs, messages per second unless it says otherwise.
#
#   test/compare/fairness.sh [-b DIR] [RUNS [SECONDS]]     default: 3 runs of 3 seconds a scenario
#
# ROWS='prefetch|p99' measures the rows whose names match.
# DIR has the brokerd of the other build. Needs /proc.
. "$(dirname "$0")/common.sh"
other=
if [[ ${1:-} == -b ]]; then
	other=$2
	shift 2
fi
runs=${1:-3} seconds=${2:-3}
port=${PORT:-17100}

build
declare -A pid at # of a broker: its process, the port that clients use

# start NAME DIR OFFSET: a lone node NAME, and a cluster whose clients use the second node, as NAME-far.
start() {
	at[$1]=$((port + $3)) at[$1-near]=$((port + $3 + 10)) at[$1-far]=$((port + $3 + 11))
	start_node "$2" "$1" "${at[$1]}"
	pid[$1]=${pids[-1]}
	start_cluster "$2" "$1-dev" "${at[$1-near]}"
	wait_for "${at[$1]}" "${at[$1-far]}"
}
start this "$work" 0
brokers=(this)
if [[ -n $other ]]; then
	start before "$other" 100
	brokers+=(before)
fi
if [[ -n $rabbit ]]; then
	at[rabbitmq]=$((port + 200))
	start_rabbit fairness "${at[rabbitmq]}"
	wait_for "${at[rabbitmq]}"
fi
sleep 2

# A producer that is still being held when the run ends is an error to perf, after its summary.
run() { # BROKER FLAG...
	perf "${at[$1]}" "${@:2}" || [[ $? -eq 1 ]]
}
figure() { # the median of the lines of a file, with commas
	median <"$1" | awk '{printf $1 < 1000 ? "%.3g" : "%.0f", $1}' | sed -E ':a; s/^([0-9]+)([0-9]{3})($|,)/\1,\2\3/; ta'
}

# received, published, latency BROKER FLAG...: one run.
received() { run "$1" -z "$seconds" "${@:2}" | rate received; }
published() { run "$1" -z "$seconds" "${@:2}" | rate published; }
latency() { run "$1" -z "$seconds" "${@:2}" | percentile p99; }
share() { # of what was published is received
	run "$1" -z "$seconds" "${@:2}" >"$work/share"
	awk -v r="$(rate received <"$work/share")" -v p="$(rate published <"$work/share")" 'BEGIN {print r / p}'
}
# unhindered BROKER FLAG...: what the consumers of ten queues get of a backlog.
unhindered() {
	local name=backlog-$RANDOM-%d count=400000
	[[ $1 == rabbitmq ]] && count=40000
	run "$1" -u "$name" --queues 10 -x 10 -y 0 -C $count --keep --queue-arg x-expires=3000 >/dev/null
	run "$1" -u "$name" --queues 10 -p -x 0 -z "$seconds" --drain-timeout 1s "${@:2}" | rate received
}
# far BROKER FLAG...: received by clients of a node that does not lead the queues.
far() {
	local name=far-$RANDOM-%d queues=1 i
	for ((i = 2; i < $#; i++)); do [[ ${!i} == --queues ]] && { i=$((i + 1)) queues=${!i}; }; done
	run "$1-near" -u "$name" --queues "$queues" -x 1 -y 0 -C 1 --keep --queue-arg x-expires=3000 >/dev/null
	run "$1-far" -u "$name" -p -z "$seconds" "${@:2}" | rate received
}
# bystander BROKER FLAG...: p99 of a queue with 1,000 messages a second beside that load.
bystander() {
	run "$1" -z $((seconds + 2)) "${@:2}" >/dev/null &
	local load=$!
	sleep 1
	run "$1" -u bystander -r 1000 -a -z "$seconds" | percentile p99
	wait "$load"
}

# row NAME BROKERS COMMAND...: a line of the table. BROKERS are those to measure, besides this code and the other build: "rabbitmq" or "-".
row() {
	local name=$1 also=$2 b
	shift 2
	[[ $name =~ ${ROWS:-.} ]] || return 0
	rm -f "$work"/*.figures
	for _ in $(seq "$runs"); do
		for b in "${brokers[@]}" $([[ $also == rabbitmq && -n $rabbit ]] && echo rabbitmq); do "$1" "$b" "${@:2}" >>"$work/$b.figures"; done
	done
	printf '| %s |' "$name"
	for b in this before rabbitmq; do
		if [[ -f $work/$b.figures ]]; then printf ' %s |' "$(figure "$work/$b.figures")"; else printf ' |'; fi
	done
	printf '\n'
}

echo "$(nproc) cores, $runs runs of $seconds s, 16 B, medians"
echo "| producers, consumers, queues | this code | other build | RabbitMQ |"
echo "| --- | --- | --- | --- |"
for n in 1 3 12 100; do
	row "$n, $n, $n, automatic acks" - received -x $n -y $n --queues $n -a
	row "$n, $n, $n, received of published" - share -x $n -y $n --queues $n -a
done
for n in 1 20; do
	row "10, 10, 10, prefetch $n" rabbitmq received -x 10 -y 10 --queues 10 -q $n
	row "the same consumers, nobody publishes" - unhindered -y 10 -q $n
done
row "8, 2, 1, prefetch 500" rabbitmq received -x 8 -y 2 -q 500
for n in 1 3 12 100; do row "$n, $n, $n, automatic acks, queues of another node" - far -x $n -y $n --queues $n -a; done
for n in 1 20; do row "10, 10, 10, prefetch $n, queues of another node" - far -x 10 -y 10 --queues 10 -q $n; done
row "8, 2, 1, prefetch 500, queue of another node" - far -x 8 -y 2 --queues 1 -q 500
row "another queue beside 10, 10, 10, prefetch 20: p99, ms" - bystander -x 10 -y 10 --queues 10 -q 20
row "another queue beside 10 publishers without consumers: p99, ms" - bystander -x 10 -y 0 --queues 10
row "1, 0, 1: published" - published -x 1 -y 0
row "10, 0, 10: published" - published -x 10 -y 0 --queues 10
row "persistent, confirms with a window of 1000" - received --persistent -c 1000 -q 1000 -A 100
row "fan-out to 10 queues" - received -x 1 -y 10 --queues 10 -e fairness -t fanout -a
row "100, 100, 100 at 1,000 messages/s each: p99, ms" - latency -x 100 -y 100 --queues 100 -r 1000 -a
sleep 10
printf '| resident memory 10 s after all that, MB |'
for b in this before; do [[ -n ${pid[$b]:-} ]] && printf ' %d |' "$(awk '/^VmRSS/ {print int($2 / 1000)}' "/proc/${pid[$b]}/status")" || printf ' |'; done
printf ' |\n'
