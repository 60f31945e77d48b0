#!/usr/bin/env bash
# Large bodies, transient and persistent: brokerd and RabbitMQ in turn, beside what the machine allows. That is a program which copies each body from one
# socket to the other and does nothing else, and one which writes to the disk and syncs. Prints the medians of the runs, in messages a second.
#
#   test/compare/large.sh [-b DIR] [RUNS [SECONDS]]     default: 5 runs of 3 seconds
#
# DIR has the brokerd of another build, which is measured as well. Needs RabbitMQ, see common.sh.
. "$(dirname "$0")/common.sh"
other=
if [[ ${1:-} == -b ]]; then
	other=$2
	shift 2
fi
runs=${1:-5} seconds=${2:-3}
port=${PORT:-27500} # of brokerd; the others have the next 20
sizes=(100 1024)    # KiB
window=16           # of confirms

need_rabbit
build
go test -c -o "$work/perf.test" ./cmd/brokerctl/perf
declare -A ports=([brokerd]=$port [RabbitMQ]=$((port + 10)))
brokers=(brokerd RabbitMQ)
start_node "$work" own "$port"
if [[ -n $other ]]; then
	ports[other]=$((port + 1))
	brokers+=(other)
	start_node "$other" other "${ports[other]}"
fi
start_rabbit rabbit "${ports[RabbitMQ]}"
wait_for "${ports[@]}"

# relay KIB: bodies a second by way of two copies.
relay() { "$work/perf.test" -test.run - -test.bench "Relay/^$1KiB" -test.benchtime "${seconds}s" | awk '$NF == "msg/s" {print $(NF-1)}'; }

for _ in $(seq "$runs"); do
	for size in "${sizes[@]}"; do
		relay "$size" >>"$work/transient.$size.limit"
		disk $((size * 1024)) $window >>"$work/persistent.$size.limit"
		for broker in "${brokers[@]}"; do
			load=(-s $((size * 1024)) --duration "${seconds}s")
			perf "${ports[$broker]}" "${load[@]}" --auto-ack | rate >>"$work/transient.$size.$broker"
			perf "${ports[$broker]}" "${load[@]}" --persistent -c $window -q $window | rate >>"$work/persistent.$size.$broker"
		done
	done
done

printf '%-22s' "$(nproc) cores"
printf '%10s' "${brokers[@]}" ratio limit part
echo
for kind in transient persistent; do
	for size in "${sizes[@]}"; do
		printf '%-22s' "$kind, $size KiB"
		for broker in "${brokers[@]}"; do printf '%10.0f' "$(median <"$work/$kind.$size.$broker")"; done
		awk -v own="$(median <"$work/$kind.$size.brokerd")" -v peer="$(median <"$work/$kind.$size.RabbitMQ")" -v limit="$(median <"$work/$kind.$size.limit")" \
			'BEGIN {printf "%10.1f%10.0f%8.0f %%\n", own / peer, limit, 100 * own / limit}'
	done
done
