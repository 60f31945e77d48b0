#!/usr/bin/env bash
# A tenant publishes at full speed, without confirms, through three nodes against a quota of 10,000
# messages a second. It must get that within 10%, and another tenant's p99 must be at most twice what
# it is alone. The figures are medians, and a missed goal fails the script.
#
#   test/compare/quota.sh [RUNS] [SECONDS]     default: 3 4
. "$(dirname "$0")/common.sh"
runs=${1:-3} seconds=${2:-4} port=${BROKERD_PORT:-15861} quota=10000
build
start_cluster "$work" cluster "$port"
wait_for "$port" $((port + 1)) $((port + 2))

api() { curl -sf -u guest:guest -H content-type:application/json -X "$1" ${3:+-d "$3"} "http://127.0.0.1:$((port + 10000))/api/$2"; }

# The other tenant's producer and consumer use different nodes.
quiet() { perf "$port" --uri "$(uri $((port + 1)))" -r 1000 -c 100 --warmup 2s -z "${seconds}s" | percentile p99; }

for run in $(seq "$runs"); do
	quiet >>"$work/alone"
	vhost=busy$run busy=("$work/brokerctl" perf --no-progress -p -u flood)
	api PUT "vhosts/$vhost" '{}'
	api PUT "permissions/$vhost/guest" '{"configure": ".*", "write": ".*", "read": ".*"}'
	api PUT "vhost-limits/$vhost/max-publish-rate" "{\"value\": $quota}"
	api PUT "queues/$vhost/flood" '{"durable": true}'
	for i in 0 1 2; do busy+=(--uri "$(uri $((port + i)))$vhost"); done
	"${busy[@]}" -x 0 -y 1 --warmup 2s -z "${seconds}s" >"$work/received" 2>>"$work/perf.err" &
	pids+=($!)
	"${busy[@]}" -x 6 -y 0 -z 0 >/dev/null 2>&1 &
	pids+=($!)
	quiet >>"$work/beside"
	wait "${pids[-2]}"
	rate <"$work/received" >>"$work/rates"
	# The producers' sockets hold minutes of messages. Deleting the vhost closes them.
	api DELETE "vhosts/$vhost"
	kill "${pids[-1]}" 2>/dev/null || true
	wait "${pids[-1]}" || true
	unset 'pids[-1]' 'pids[-1]'
done

awk -v quota=$quota -v rate="$(median <"$work/rates")" -v alone="$(median <"$work/alone")" -v beside="$(median <"$work/beside")" 'BEGIN {
	printf "busy tenant: %d msg/s against a quota of %d (%+.1f%%)\n", rate, quota, 100 * (rate / quota - 1)
	printf "other tenant, p99: %.2f ms alone, %.2f ms beside it (%.2f times)\n", alone, beside, beside / alone
	exit !(rate >= 0.9 * quota && rate <= 1.1 * quota && beside > 0 && beside <= 2 * alone)
}'
