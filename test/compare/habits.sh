#!/usr/bin/env bash
# What applications do besides steady publishing, on the three hosts of hosts.sh, first on brokerd and then on RabbitMQ. Needs what hosts.sh needs.
#
#   test/compare/habits.sh [-w] [RUNS [SECONDS [PATTERN]]]     default: 1 run of 3 seconds of each habit with each type of queue
#
# -w replaces the table of the habits in docs/performance.md.
# PATTERN selects rows, such as "^atomic", ":classic" or ":mqtt". BROKERS may name one broker, and WORKERS is the number of clients (9).
# CPU time and disk bytes are per step, and include the setup.
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
. test/compare/lab.sh
arguments=("$@") mode=
[[ ${1:-} != -w ]] || { mode=$1 && shift; }
runs=${1:-1} seconds=${2:-3} pattern=${3:-} brokers=${BROKERS:-brokerd RabbitMQ}
[[ $runs:$seconds:$brokers =~ ^[1-9][0-9]*:[1-9][0-9]*:((brokerd|RabbitMQ) ?)+$ ]] ||
	{ echo "usage: [BROKERS=brokerd|RabbitMQ] $0 [-w] [RUNS [SECONDS [PATTERN]]]" >&2 && exit 64; }

enter_lab habits

names=()
declare -A titles
while IFS='|' read -r habit kinds title; do
	for kind in $kinds; do
		name=$habit:$kind
		[[ ! $name =~ $pattern ]] || names+=("$name") titles[$name]=$title
	done
done < <("$work/habits")
((${#names[@]})) || { echo "no row matches $pattern" >&2 && exit 64; }

# measure ROW BROKER: adds the results of a run to files in $work.
measure() {
	local before result kind=${1#*:}
	echo "$SECONDS s: measuring $1 on $2" >&2
	before=$(spent)
	result=$(timeout $((seconds + 90)) "$work/habits" -for "${seconds}s" -workers "${WORKERS:-9}" -type "${kind/mqtt/classic}" "${1%:*}" amqp://10.78.{1,2,3}.2)
	echo "$result $before $(spent)" | awk -v to="$work/$1.$2." -v size="$work/$1.size" '{
		print $1 >>(to "rate"); print $2 >>(to "p99"); printf "%.0f\n", $4 / $3 >size
		printf "%.0f\n", ($7 - $5) / $3 >>(to "cpu"); printf "%.0f\n", ($8 - $6) / $3 >>(to "bytes") }'
}

[[ ${names[*]} != *:mqtt* ]] || with_mqtt=1
make_hosts
for _ in $(seq "$runs"); do
	for broker in $brokers; do
		start_hosts "$broker"
		for name in "${names[@]}"; do measure "$name" "$broker"; done
		stop_hosts
	done
done

table() {
	conditions && echo
	heading row step "steps a second" ratio "CPU µs" ratio "disk KB" "p99 ms"
	for name in "${names[@]}"; do
		cells "\`$name\`" "${titles[$name]}" "$(spreads "$name")" "$(faster "$name")$(skipped "$name")" "$(pair "$name" cpu)" "$(cheaper "$name")" \
			"$(pair "$name" bytes 1000)" "$(pair "$name" p99 1000)"
	done
}

summary() {
	[[ $brokers == *brokerd* && $brokers == *RabbitMQ* ]] || return 0
	for name in "${names[@]}"; do
		kind="with ${name#*:} queues"
		[[ $name != *:mqtt ]] || kind="by MQTT"
		cells "$(figure "$name" brokerd rate)" "$(figure "$name" RabbitMQ rate)" "$(figure "$name" brokerd cpu)" "$(figure "$name" RabbitMQ cpu)" \
			"${titles[$name]}, $kind" "$(skipped "$name")"
	done | awk -F ' *[|] *' '
		{ rate += log($2 / $3); cpu += log($5 / $4); skips += $7 != "" }
		NR == 1 || $2 / $3 < worst { worst = $2 / $3; row = $6 }
		END {
			printf "In the geometric mean of %d loads, brokerd has **%.1f times the rate** of RabbitMQ and takes %.1f times less CPU.\n", NR, exp(rate / NR), exp(cpu / NR)
			if (skips) printf "In %d of these loads, consumers acknowledge most messages before they reach the disk.\n", skips
			printf "Its worst load has **%.2f times** the rate: %s.\n", worst, row
		}'
}

table && echo && summary
[[ $mode != -w ]] || table | fill docs/performance.md habits end
