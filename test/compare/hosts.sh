#!/usr/bin/env bash
# Services on three hosts with the disks and the network of rented machines (lab.sh), first on brokerd and then on RabbitMQ. Prints a table of medians.
#
#   test/compare/hosts.sh [-w] [RUNS [SECONDS [ROW...]]]     default: 1 run of 8 seconds, of the rows in "usual" below
#
# -w replaces the table of the hosts in docs/performance.md. WORK (20ms) is how long consumers work on a message. BROKERS may
# name one broker. In a sick row, host 3 leads a third of the queues and has no clients, and the measuring starts 15 s after it has turned sick.
# In the rows stall and onset it has clients too, and the fault begins while they are measured.
# Needs root, RabbitMQ (see common.sh), iproute2, mkfs.ext4, and FUSE, loop and tun devices. No packet leaves the script's namespaces.
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
. test/compare/lab.sh
classic="services --work ${WORK:-20ms}"
quorum="$classic --queue-arg x-queue-type=quorum"
usual=(quorum classic classic-one steady onset)
declare -A titles loads faults
while IFS='|' read -r name title load fault; do titles[$name]=$title loads[$name]=$load faults[$name]=$fault; done <<END
quorum|quorum queues, 20 publishers await each confirm|$quorum
quorum-100|quorum queues, 100 confirms outstanding each|$quorum --confirm 100
quorum-one|quorum queues, one publisher awaits each confirm|$quorum --producers 1
classic|classic queues, 20 publishers await each confirm|$classic
classic-one|classic queues, one publisher awaits each confirm|$classic --producers 1
temporary|5 clients declare, bind, use and delete a queue|churn --producers 5
backlog|classic queues, 64 KiB, no consumers, 300 a second offered|$classic --consumers 0 --size 65536 --rate 15
steady|quorum queues, 200 a second offered|$quorum --rate 10
sick-disk|quorum queues, 100 a second, one node's disk takes 100 ms|$quorum --rate 5|set_disk 3 100 100 10
sick-link|quorum queues, 100 a second, one node loses 10% of its packets|$quorum --rate 5|set_link 20 10
sick-temporary|temporary queues, one node's disk takes 100 ms|churn --producers 5|set_disk 3 100 100 10
stall|quorum queues, 200 a second, one disk stalls for 0.3 to 1.5 s|$quorum --rate 10|stall_disk 3
stall-temporary|temporary queues, one disk stalls for 0.3 to 1.5 s|churn --producers 6|stall_disk 3
onset|quorum queues, 200 a second, one disk begins to take 30 ms|$quorum --rate 10|set_disk 3 30 400 50
onset-temporary|temporary queues, one disk begins to take 30 ms|churn --producers 6|set_disk 3 30 400 50
END
arguments=("$@") mode=
[[ ${1:-} != -w ]] || { mode=$1 && shift; }
runs=${1:-1} seconds=${2:-8} names=("${@:3}") brokers=${BROKERS:-brokerd RabbitMQ}
((${#names[@]})) || names=("${usual[@]}")
[[ $runs:$seconds:$brokers =~ ^[1-9][0-9]*:[1-9][0-9]*:((brokerd|RabbitMQ) ?)+$ ]] ||
	{ echo "usage: [BROKERS=brokerd|RabbitMQ] $0 [-w] [RUNS [SECONDS [ROW...]]]" >&2 && exit 64; }
for name in "${names[@]}"; do
	[[ -n ${loads[$name]:-} ]] || { echo "no row \"$name\": give some of: ${!loads[*]}" >&2 && exit 64; }
done

enter_lab
uris=(--uri=amqp://guest:guest@10.78.{1,2,3}.2)

# load ROW FLAG...: a run, with its output in $work/report.
load() {
	# shellcheck disable=SC2086 # a list
	timeout --foreground -v -s KILL $((seconds + 90)) "$work/brokerctl" perf scenario ${loads[$1]} --no-progress --output json --duration "$seconds" \
		"${nodes[@]/#/--broker-pid=}" "${@:2}" >"$work/report" 2>>"$work/load.err"
}

# stall_disk HOST: stalls its disk every few seconds, for the length of a run.
stall_disk() {
	local until=$((SECONDS + seconds - 2)) lengths=(700 1500 300) i=0
	while ((SECONDS < until)); do
		set_disk "$1" "${lengths[i++ % 3]}" 3000 125
		sleep 0.25 # a flush that begins now takes that long
		set_disk "$1" 1 3000 125
		sleep 3
	done
}

# measure ROW BROKER: adds the results of a run to files in $work.
measure() {
	local out=$work/$1.$2 flow=confirmed latency=confirm_latency
	if [[ -z ${faults[$1]} ]]; then
		load "$1" "${uris[@]}" --warmup 2 || return
	elif [[ $1 != sick-* ]]; then
		load "$1" "${uris[@]}" --duration 1 --keep || return
		(sleep 3 && ${faults[$1]}) &
		load "$1" "${uris[@]}" --predeclared --warmup 2 || { wait $! && return 1; }
		wait $!
	else
		load "$1" "${uris[@]}" --duration 1 --keep || return
		(sleep 2 && ${faults[$1]}) & # the clients are connected by then
		load "$1" "${uris[@]:0:2}" --predeclared --warmup 17 || { wait $! && return 1; }
	fi
	[[ $(value received total) == 0 ]] || flow=received
	[[ ${loads[$1]} != churn* ]] || latency=latency
	value $flow rate_avg >>"$out.rate"
	value $latency p50_us >>"$out.p50"
	value $latency p99_us >>"$out.p99"
	value broker cpu_per_message_us >>"$out.cpu"
	value broker disk_bytes_per_message >>"$out.bytes"
	[[ $latency == latency ]] || value options size >"$work/$1.size"
}

make_hosts
status=0
for broker in $brokers; do
	for name in "${names[@]}"; do
		for _ in $(seq "$runs"); do
			((${#nodes[@]})) || start_hosts "$broker"
			echo "$SECONDS s: measuring $name on $broker" >&2
			if ! measure "$name" "$broker"; then
				echo "$name: $broker broke off: $(tail -n 1 "$work/load.err")" | tee "$work/$name.$broker.broken" >&2
				status=1
			fi
			[[ -z ${faults[$name]} && ! -e $work/$name.$broker.broken ]] || stop_hosts
		done
	done
	stop_hosts
done

table() {
	conditions && echo
	heading row load brokerd RabbitMQ ratio "CPU µs" ratio "disk KB" "p50 ms" "p99 ms"
	for name in "${names[@]}"; do
		cells "\`$name\`" "${titles[$name]}$(skipped "$name")" "$(spread "$name" brokerd)" "$(spread "$name" RabbitMQ)" "$(faster "$name")" "$(pair "$name" cpu)" \
			"$(cheaper "$name")" "$(pair "$name" bytes 1000)" "$(pair "$name" p50 1000)" "$(pair "$name" p99 1000)"
	done
}

table
[[ $mode != -w ]] || table | fill docs/performance.md hosts end
exit $status
