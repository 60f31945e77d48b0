#!/usr/bin/env bash
# Runs RabbitMQ's load generator PerfTest on one node of brokerd, and then on one of RabbitMQ. Prints
# the medians of its lines for each second: messages received, and the p99 of their latency.
#
#   test/compare/perftest.sh [RUNS [SECONDS]]     default: 3 runs of 10 seconds
#
# The first WARMUP (5) seconds of a run do not count.
# BIN is a directory with brokerd and brokerctl, which are otherwise built. It needs Maven.
. "$(dirname "$0")/common.sh"
prepare() {
	need_rabbit
	fetch_jars perftest "$work/perftest.jars"
}
. test/compare/outside.sh

loads=(
	"-s 1024 -c 1000 -q 1000"
	"-s 1024 -c 100 -q 100 --quorum-queue"
	"-s 1024 -c 1000 -q 1000 --stream-queue"
)

# measure LOAD BROKER RUN
measure() {
	local csv=$work/$1.$2.$3.csv
	# shellcheck disable=SC2086 # a list of flags
	timeout $((warmup + seconds + 120)) java -cp "$(<"$work/perftest.jars")" com.rabbitmq.perf.PerfTest --uri amqp://127.0.0.1:5672 \
		--queue "load-$1-$3" --time $((warmup + seconds + 1)) --output-file "$csv" ${loads[$1]} >"$work/perftest.log" 2>&1
	counted "$csv" '^received' | median >>"$work/$1.$2.rate"
	counted "$csv" '^99th p. consumer latency' | median >>"$work/$1.$2.p99"
	sync # a broker that does not sync would write during the next load
}

# counted FILE PATTERN: the values of a column after the warm-up. It fails if there are none.
counted() {
	awk -F, -v name="$2" -v from="$warmup" '
		NR == 1 {for (i = 1; i <= NF; i++) if ($i ~ name) column = i; next}
		column && $2 > from + 0.5 {print $column + 0; found = 1}
		END {exit !found}' "$1"
}

measure_both

table() {
	conditions && echo
	heading "flags of PerfTest $(jar_version perftest perf-test)" brokerd RabbitMQ ratio "p99 ms"
	for i in "${!loads[@]}"; do
		cells "\`-u q ${loads[i]}\`" "$(spread "$i" brokerd)" "$(spread "$i" RabbitMQ)" "$(faster "$i")" "$(pair "$i" p99 1000)"
	done
}
table
