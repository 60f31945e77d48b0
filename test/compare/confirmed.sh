#!/usr/bin/env bash
# Small persistent messages with confirms, from one publisher to one consumer, beside what the disk allows: a program that only writes their bodies and
# syncs once for each window of confirms. Prints the medians of the runs, in messages a second, and how many cores brokerd kept busy.
#
#   test/compare/confirmed.sh [RUNS [SECONDS]]     default: 5 runs of 3 seconds
#
# Needs /proc.
. "$(dirname "$0")/common.sh"
runs=${1:-5} seconds=${2:-3}
port=${PORT:-27600}
sizes=(16 1024)
windows=(1000 10000)

build
start_node "$work" own "$port"
node=${pids[-1]}
wait_for "$port"

for _ in $(seq "$runs"); do
	for size in "${sizes[@]}"; do
		for window in "${windows[@]}"; do
			out=$work/$size.$window
			disk "$size" "$window" >>"$out.disk"
			before=$(ticks "$node")
			perf "$port" -s "$size" --duration "${seconds}s" --persistent -c "$window" -q "$window" --multi-ack 100 | rate >>"$out.rate"
			awk -v t=$(($(ticks "$node") - before)) -v s="$seconds" 'BEGIN {print t / 100 / s}' >>"$out.cores"
		done
	done
done

printf '%-26s%10s%10s%10s\n' "$(nproc) cores" brokerd disk cores
for size in "${sizes[@]}"; do
	for window in "${windows[@]}"; do
		out=$work/$size.$window
		printf '%-26s%10.0f%10.0f%10.2f\n' "$size B, window $window" "$(median <"$out.rate")" "$(median <"$out.disk")" "$(median <"$out.cores")"
	done
done
