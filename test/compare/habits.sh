#!/usr/bin/env bash
# What applications do besides steady publishing, on the three hosts of hosts.sh, first on brokerd and then on RabbitMQ. Needs what hosts.sh needs.
#
#   test/compare/habits.sh [SECONDS [PATTERN [RUNS]]]     default: 1 run of 3 seconds of each habit with each type of queue
#
# PATTERN selects rows, such as "^atomic" or ":classic". BROKERS may name one broker. CPU time and disk bytes are per step, and include the setup.
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
. test/compare/lab.sh
runs=${3:-1} seconds=${1:-3} brokers=${BROKERS:-brokerd RabbitMQ}
[[ $runs:$seconds:$brokers =~ ^[1-9][0-9]*:[1-9][0-9]*:((brokerd|RabbitMQ) ?)+$ ]] || { echo "usage: [BROKERS=brokerd|RabbitMQ] $0 [SECONDS [PATTERN [RUNS]]]" >&2 && exit 64; }

if [[ -z ${HOSTS_BUILT:-} ]]; then # the namespace reaches no registry
	((EUID == 0)) || { echo "the hosts need root" >&2 && exit 77; }
	[[ $brokers != *RabbitMQ* ]] || need_rabbit
	build
	go build -o "$work/" ./test/compare/habits
	go build -C test/compare/hosts -o "$work/" .
	HOSTS_BUILT=$work unshare --net --mount test/compare/habits.sh "$@"
	exit
fi
ln -s "$HOSTS_BUILT"/{brokerd,brokerctl,hosts,habits} "$work"
commit=$(git rev-parse --short HEAD)

names=()
declare -A titles
while IFS='|' read -r habit title; do
	for name in "$habit":{classic,quorum}; do
		[[ ! $name =~ ${2:-} ]] || names+=("$name") titles[$name]=$title
	done
done < <("$work/habits")
((${#names[@]})) || { echo "no row matches $2" >&2 && exit 64; }

# spent prints the microseconds of CPU time and the written bytes of all nodes so far.
spent() {
	for p in "${nodes[@]}"; do cat "/proc/$p"/{stat,io}; done |
		awk 'NF > 15 {cpu += $14 + $15} $1 == "write_bytes:" {bytes += $2} END {printf "%.0f %.0f\n", cpu * 1e4, bytes}'
}

# measure ROW BROKER: adds the results of a run to files in $work.
measure() {
	local before result
	echo "$SECONDS s: measuring $1 on $2" >&2
	before=$(spent)
	result=$(timeout $((seconds + 90)) "$work/habits" -for "${seconds}s" -type "${1#*:}" "${1%:*}" amqp://10.78.{1,2,3}.2)
	echo "$result $before $(spent)" | awk -v to="$work/$1.$2." '{
		print $1 >>(to "rate"); print $2 >>(to "p99"); printf "%.0f\n", ($6 - $4) / $3 >>(to "cpu"); printf "%.0f\n", ($7 - $5) / $3 >>(to "bytes") }'
}

make_hosts
for _ in $(seq "$runs"); do
	for broker in $brokers; do
		start_hosts "$broker"
		for name in "${names[@]}"; do measure "$name" "$broker"; done
		stop_hosts
	done
done

conditions && echo
heading row step "steps a second" ratio "CPU µs" ratio "disk KB" "p99 ms"
for name in "${names[@]}"; do
	cells "\`$name\`" "${titles[$name]}" "$(spreads "$name")" "$(faster "$name")" "$(pair "$name" cpu)" "$(cheaper "$name")" \
		"$(pair "$name" bytes 1000)" "$(pair "$name" p99 1000)"
done
[[ $brokers == *brokerd* && $brokers == *RabbitMQ* ]] || exit 0
for name in "${names[@]}"; do
	echo "$name $(figure "$name" brokerd rate) $(figure "$name" RabbitMQ rate) $(figure "$name" brokerd cpu) $(figure "$name" RabbitMQ cpu)"
done | awk '
	{ rate += log($2 / $3); cpu += log($5 / $4) }
	NR == 1 || $2 / $3 < worst { worst = $2 / $3; row = $1 }
	END { printf "\nGeometric mean of %d rows: %.1f times the rate, with %.1f times less CPU. The worst rate is that of `%s`: %.2f times.\n", NR, exp(rate / NR), exp(cpu / NR), row, worst }'
