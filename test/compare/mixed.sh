#!/usr/bin/env bash
# What an idle cluster and a company's mixed traffic (see the folder mixed) cost on the three hosts of hosts.sh, first on brokerd and then on RabbitMQ.
#
#   test/compare/mixed.sh [-w] [RUNS [SECONDS]]     default: 1 run of 120 seconds
#
# -w replaces the table of the mixed traffic in docs/performance.md. BROKERS may name one broker. Needs what hosts.sh needs.
# Each run has a new cluster, which settles for 15 s and is measured idle for 20 s. Costs are sums over the nodes. Those of the traffic include
# the declarations and the last retries. The ratio is RabbitMQ's figure divided by brokerd's. A lost message or a client's error ends the script.
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
. test/compare/lab.sh
arguments=("$@") mode=
[[ ${1:-} != -w ]] || { mode=$1 && shift; }
runs=${1:-1} seconds=${2:-120} brokers=${BROKERS:-brokerd RabbitMQ}
[[ $# -le 2 && $runs:$seconds:$brokers =~ ^[1-9][0-9]*:[1-9][0-9]*:((brokerd|RabbitMQ) ?)+$ ]] ||
	{ echo "usage: [BROKERS=brokerd|RabbitMQ] $0 [-w] [RUNS [SECONDS]]" >&2 && exit 64; }
enter_lab mixed

settle=15 idle=20
names=()
declare -A titles
while IFS='|' read -r name title; do names+=("$name") titles[$name]=$title; done <<END
cpu|CPU seconds
written|MB written
sent|MB between the hosts
p50|confirm p50, ms
p99|confirm p99, ms
idle-cpu|idle: CPU ms a second
idle-sent|idle: KB a second between the hosts
END

# counters prints what spent prints, and the bytes that the hosts have sent to each other so far.
counters() {
	local n
	for n in 1 2 3; do on $n cat /proc/net/dev; done |
		awk -v spent="$(spent)" '$1 ~ /^zone/ {bytes += $10} END {printf "%s %.0f\n", spent, bytes}'
}

# record BROKER WHAT NUMBER DIVISOR: adds a result to its file in $work.
record() { awk -v n="$3" -v d="$4" 'BEGIN {print n / d}' >>"$work/mixed.$1.$2"; }

# measure BROKER: a run on a cluster that has just started.
measure() {
	local settled before after waits
	echo "$SECONDS s: measuring $1 idle" >&2
	sleep $settle
	read -ra settled < <(counters)
	sleep $idle
	read -ra before < <(counters)
	record "$1" idle-cpu $((before[0] - settled[0])) $((idle * 1000))
	record "$1" idle-sent $((before[2] - settled[2])) $((idle * 1000))

	echo "$SECONDS s: measuring the mixed traffic on $1" >&2
	waits=$(timeout --foreground -v $((seconds + 150)) "$work/mixed" -for "${seconds}s" amqp://10.78.{1,2,3}.2)
	read -ra after < <(counters)
	record "$1" cpu $((after[0] - before[0])) 1000000
	record "$1" written $((after[1] - before[1])) 1000000
	record "$1" sent $((after[2] - before[2])) 1000000
	record "$1" p50 "${waits% *}" 1000
	record "$1" p99 "${waits#* }" 1000
}

table() {
	local what
	conditions && echo
	heading "mixed traffic" brokerd RabbitMQ ratio
	for what in "${names[@]}"; do
		cells "${titles[$what]}" "$(spread mixed brokerd "$what")" "$(spread mixed RabbitMQ "$what")" "$(cheaper mixed "$what")"
	done
}

make_hosts
for _ in $(seq "$runs"); do
	for broker in $brokers; do
		start_hosts "$broker"
		measure "$broker"
		stop_hosts
	done
done

table
[[ $mode != -w ]] || table | fill docs/performance.md mixed end
