#!/usr/bin/env bash
# What many quorum queues with three bindings each cost on three nodes: their import, their memory when idle, and the pause when the node
# that leads them all is killed. Prints a table.
#
#   test/compare/scale.sh [QUEUES...]     default: 5000 50000
#
# Needs /proc and curl.
. "$(dirname "$0")/common.sh"
(($#)) || set -- 5000 50000
port=${BROKERD_PORT:-16672}
build

ctl() { "$work/brokerctl" --data-dir "$work/node0" "$@" >/dev/null; }
all_ticks() { echo $(($(ticks "${pids[0]}") + $(ticks "${pids[1]}") + $(ticks "${pids[2]}"))); }

# heap NODE: bytes of the live objects. Pools let go of their buffers at the second collection.
heap() {
	local url="http://127.0.0.1:$((port + 10 * $1 + 2))/debug/pprof/heap?gc=1&debug=1"
	curl -sf -u guest:guest "$url" "$url" | awk '$2 == "HeapAlloc" {n = $4} END {print n}'
}

definitions() {
	awk -v n="$1" 'BEGIN {
		printf "{\"queues\": ["
		for (i = 0; i < n; i++)
			printf "%s{\"name\": \"queue-%d\", \"vhost\": \"/\", \"durable\": true, \"arguments\": {\"x-queue-type\": \"quorum\"}}", (i ? "," : ""), i
		printf "], \"bindings\": ["
		for (i = 0; i < 3 * n; i++)
			printf "%s{\"vhost\": \"/\", \"source\": \"amq.topic\", \"destination\": \"queue-%d\", \"destination_type\": \"queue\", \"routing_key\": \"s%d.event%d.#\"}",
				(i ? "," : ""), i / 3, i / 3, i % 3
		print "]}"
	}'
}

heading "quorum queues, 3 bindings each" "import, s" "CPU s of 3 nodes" "heap KB a queue: leader" follower "pause when the leader is killed, s"
for queues in "$@"; do
	for i in 0 1 2; do start_member node "$port" $i; done
	wait_for "$port" $((port + 10)) $((port + 20))
	ctl await_online_nodes 3
	ctl queues declare load --type quorum --leader node0
	definitions "$queues" >"$work/definitions.json"
	leader=$(heap 0) follower=$(heap 1) cpu=$(all_ticks) began=${EPOCHREALTIME/[.,]/}
	ctl definitions import "$work/definitions.json" --yes --timeout 10m
	took=$((${EPOCHREALTIME/[.,]/} - began)) cpu=$(($(all_ticks) - cpu))
	leader=$(($(heap 0) - leader)) follower=$(($(heap 1) - follower))
	perf $((port + 10)) -p -u load --persistent -c 100 -r 1000 -C 2000 --verify --output json >"$work/report" &
	sleep 1
	end "${pids[0]}"
	wait $!
	cells "$(rounded "$queues")" "$(rounded $took 1e6)" "$(rounded $cpu 100)" "$(rounded $leader "${queues}e3")" "$(rounded $follower "${queues}e3")" \
		"$(rounded "$(value longest_pause confirms_s)")"
	end "${pids[@]}"
	rm -rf "$work"/node?
done
