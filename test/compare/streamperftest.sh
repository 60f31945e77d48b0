#!/usr/bin/env bash
# Runs RabbitMQ's Stream PerfTest on one node of brokerd, and then on one of RabbitMQ. Prints the
# medians of its lines for each second: messages consumed.
#
#   JAR=/path/to/stream-perf-test.jar test/compare/streamperftest.sh [RUNS [SECONDS]]
#
# The tool's makers publish the jar among their GitHub releases. The arguments, WARMUP and
# BIN are those of perftest.sh.
. "$(dirname "$0")/common.sh"
prepare() {
	[[ -f ${JAR:-} ]] || { echo "set JAR to the absolute path of stream-perf-test.jar" >&2 && exit 64; }
	need_rabbit
}
. test/compare/outside.sh

loads=("--size 10" "--size 1024")

# measure LOAD BROKER RUN
measure() {
	# shellcheck disable=SC2086 # a list of flags
	timeout $((warmup + seconds + 120)) java -jar "$JAR" --uris rabbitmq-stream://localhost:5552 --delete-streams \
		--time $((warmup + seconds + 1)) ${loads[$1]} >"$work/perftest.log" 2>&1
	sed -n 's/^[0-9]*, .* consumed \([0-9]*\) msg.*/\1/p' "$work/perftest.log" | tail -n "+$((warmup + 1))" | grep . | median >>"$work/$1.$2.rate"
	sync
}

echo '[rabbitmq_stream].' >"$work/plugins"
BROKERD_STREAM_LISTEN=127.0.0.1:5552 measure_both 5552
version=$(java -jar "$JAR" --version | sed -n 's/.*Perf Test \([^ ]*\).*/\1/p')

table() {
	conditions && echo
	heading "flags of Stream PerfTest $version" brokerd RabbitMQ ratio
	for i in "${!loads[@]}"; do
		cells "\`${loads[i]}\`" "$(spread "$i" brokerd)" "$(spread "$i" RabbitMQ)" "$(faster "$i")"
	done
}
table
