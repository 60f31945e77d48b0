#!/usr/bin/env bash
# Quorum queues on three nodes of this machine: how long clients wait when the leader is killed, what queues take that nobody uses, how fast many are,
# and what a node costs the others that comes back. Prints the figures beside the goals.
#
#   test/compare/quorum.sh [PART...]     default: failover hang idle many return backlog
#
# KILLS=3 has a part kill the leader that often, 10 times by default. Needs /proc and curl.
. "$(dirname "$0")/common.sh"
parts=("$@")
((${#parts[@]})) || parts=(failover hang idle many return backlog)
kills=${KILLS:-10}
port=${PORT:-27300} # of the first node; those of the others, and for the nodes' links and HTTP, are the next 30

build
export BROKERD_CLUSTER_SECRET=quorum-queues-compared
initial=127.0.0.1:$((port + 10)),127.0.0.1:$((port + 11)),127.0.0.1:$((port + 12))
node=() # processes; nodes count from 0

start() { # NODE
	"$work/brokerd" --data-dir "$work/node$1" --node-name "node$1" --amqp-listen "127.0.0.1:$((port + $1))" --admin-listen "" \
		--cluster-listen "127.0.0.1:$((port + 10 + $1))" --cluster-initial "$initial" --http-listen "127.0.0.1:$((port + 20 + $1))" >>"$work/node$1.log" 2>&1 &
	node[$1]=$!
	pids+=($!)
}

# fresh: a new cluster, in the place of the one before.
fresh() {
	local i
	for i in "${!node[@]}"; do
		kill -9 "${node[$i]}" 2>/dev/null || true
		wait "${node[$i]}" 2>/dev/null || true
	done
	rm -rf "$work"/node?
	for i in 0 1 2; do start "$i"; done
	wait_for "$port" $((port + 1)) $((port + 2))
	ctl 0 await_online_nodes 3 >/dev/null
}

ctl() { "$work/brokerctl" --data-dir "$work/node$1" "${@:2}"; } # NODE COMMAND...

# declare_quorum NODE QUEUE...: queues that this node leads.
declare_quorum() {
	local q
	for q in "${@:2}"; do ctl "$1" queues declare "$q" --type quorum --leader "node$1" >/dev/null; done
}

crash() { # NODE
	kill -9 "${node[$1]}"
	wait "${node[$1]}" 2>/dev/null || true
}

# leader QUEUE NODE: the number of the node that leads a queue, as NODE says.
leader() { ctl "$2" queues members "$1" --columns node,role --output csv --no-headers | sed -n 's/^node\(.\),leader$/\1/p'; }

# level QUEUE NODE: waits until all three members have everything that is older than a second.
level() {
	for _ in $(seq 1200); do
		[[ $(ctl "$2" queues members "$1" --columns online,level --output csv --no-headers 2>/dev/null | grep -c true,true) == 3 ]] && return
		sleep 0.1
	done
	echo "the members of $1 are not level after two minutes" >&2
	exit 70
}

# load SECONDS FLAG...: clients of the given nodes use the queues load-0 and load-1, and check that everything arrives. Adds the longest pauses to
# $work/confirms and $work/deliveries.
load() {
	"$work/brokerctl" perf --no-progress -p -u load-%d --queues 2 -x 2 -y 2 --persistent -c 1000 -q 1000 --multi-ack 100 --duration "${1}s" \
		--verify "${@:2}" >"$work/load.out" 2>>"$work/perf.err" || { cat "$work/load.out" >&2; return 1; }
	! grep -q ^nacked "$work/load.out" || { echo "publishers got a nack" >&2; return 1; }
	awk '$1 == "paused" {print $4}' "$work/load.out" >>"$work/confirms"
	awk '$1 == "paused" {print $8}' "$work/load.out" >>"$work/deliveries"
}

report() { printf '%-112s %16s   %s\n' "$1" "$2" "$3"; } # WHAT FIGURE GOAL
seconds() { printf '%.2f s' "$1"; }

# kill_leaders QUEUE WHAT FLAG...: kills the leader of a queue again and again while clients of the other two nodes use it.
kill_leaders() {
	local at=0 other loading
	rm -f "$work"/{confirms,deliveries}
	for _ in $(seq "$kills"); do
		at=$(leader "$1" "$at")
		other=$(((at + 1) % 3))
		load 5 --uri "$(uri $((port + other)))" --uri "$(uri $((port + (at + 2) % 3)))" "${@:3}" &
		loading=$!
		sleep 2
		crash "$at"
		wait "$loading"
		start "$at"
		wait_for $((port + at))
		level "$1" "$other"
		at=$other
	done
	report "the leader is killed$2: longest time without a confirm, median of $kills" "$(seconds "$(median <"$work/confirms")")" "2 s"
	report "the same without a delivery" "$(seconds "$(median <"$work/deliveries")")" "2 s"
}

failover() {
	fresh
	declare_quorum 0 load-0 load-1
	kill_leaders load-0 " under load"
}

# hang stops the leader without a word to anybody, as a power cut does, until its clients have finished.
hang() {
	local at=0 other loading
	fresh
	declare_quorum 0 load-0 load-1
	rm -f "$work"/{confirms,deliveries}
	for _ in $(seq "$kills"); do
		at=$(leader load-0 "$at")
		other=$(((at + 1) % 3))
		load 8 -r 1000 --uri "$(uri $((port + other)))" --uri "$(uri $((port + (at + 2) % 3)))" &
		loading=$!
		sleep "1.$((RANDOM % 10))" # at any time between two beats
		kill -STOP "${node[$at]}"
		wait "$loading" || { crash "$at"; return 1; }
		kill -CONT "${node[$at]}"
		level load-0 "$other"
		at=$other
	done
	report "the leader hangs: longest time without a confirm, median of $kills" "$(seconds "$(median <"$work/confirms")")" "2 s"
	report "the longest of all" "$(seconds "$(sort -n "$work/confirms" | tail -1)")" ""
}

# heap NODE: bytes of the live objects. Pools let go of their buffers at the second collection.
heap() {
	local url="http://127.0.0.1:$((port + 20 + $1))/debug/pprof/heap?gc=1&debug=1"
	curl -s -u guest:guest "$url" "$url" | awk '$2 == "HeapAlloc" {n = $4} END {print n}'
}

# queues_json PATTERN N: definitions of so many quorum queues.
queues_json() {
	seq -f "$1" 0 $(($2 - 1)) | awk 'BEGIN {printf "{\"queues\":["}
		{printf "%s{\"name\":\"%s\",\"vhost\":\"/\",\"durable\":true,\"auto_delete\":false,\"arguments\":{\"x-queue-type\":\"quorum\"}}", (NR > 1 ? "," : ""), $1}
		END {print "]}"}'
}

# busy WHAT GOAL: reports the CPU time of each node during 20 seconds, in percent of a core.
busy() {
	local i before=() all=
	for i in 0 1 2; do before+=("$(ticks "${node[$i]}")"); done
	sleep 20
	for i in 0 1 2; do all+=$(awk -v n=$(($(ticks "${node[$i]}") - before[i])) 'BEGIN {printf " %.1f", n / 20}'); done
	report "$1: CPU time of the three nodes" "$all %" "$2"
}

idle() {
	local queues=10000 i before=() all=
	fresh
	declare_quorum 0 first
	sleep 3
	busy "one idle queue" ""
	for i in 0 1 2; do before+=("$(heap "$i")"); done
	queues_json idle-%.0f "$queues" >"$work/queues.json"
	ctl 0 definitions import "$work/queues.json" --yes >/dev/null
	sleep 10
	busy "10,000 idle queues, which node 0 leads" "2 %"
	for i in 0 1 2; do all+=" $((($(heap "$i") - before[i]) / queues))"; done
	report "the same: memory for each queue" "$all B" "5 KB"
	perf "$port" -p -u idle-%d --queues "$queues" -C "$queues" --persistent -c 1000 -q 1000 >/dev/null
	sleep 2
	all=
	for i in 0 1 2; do all+=" $((($(heap "$i") - before[i]) / queues))"; done
	report "the same once each has had a message and a consumer" "$all B" "5 KB"
	busy "right after that, while their rates are sampled" "2 %"
}

# many compares ten queues, each with a publisher and a consumer, with 1,000 that are used in the same way, and with 1,000 that the same ten clients share.
many() {
	local size how queues clients bytes=350000000 # of a run, at 100 more for each message
	fresh
	queues_json many-%.0f 1000 >"$work/queues.json"
	ctl 0 definitions import "$work/queues.json" --yes >/dev/null
	for size in 1024 16; do
		rm -f "$work"/rate*
		for _ in 1 2 3; do
			for how in 10-10 1000-1000 1000-10; do
				queues=${how%-*} clients=${how#*-}
				perf "$port" -p -u many-%d --queues "$queues" -x "$clients" -y "$clients" --size "$size" --persistent -c 1000 -q 1000 --multi-ack 100 \
					--count $((bytes / (size + 100) / clients)) | rate >>"$work/rate$how"
			done
		done
		report "10 queues in use, $size B" "$(median <"$work/rate10-10")/s" ""
		report "part of that with 1,000 queues, each with a publisher and a consumer" "$(part_of rate1000-1000 rate10-10)" "70 %"
		report "the same with 10 publishers and 10 consuming connections for all" "$(part_of rate1000-10 rate10-10)" "70 %"
	done
}

part_of() { awk -v a="$(median <"$work/$1")" -v b="$(median <"$work/$2")" 'BEGIN {printf "%.0f %%", 100 * a / b}'; } # FILE FILE

return_() {
	local loading since clients=(-r 1000 --uri "$(uri "$port")" --uri "$(uri $((port + 1)))")
	fresh
	declare_quorum 0 load-0 load-1 missed
	rm -f "$work"/{confirms,deliveries}
	load 10 "${clients[@]}"
	report "2,000 messages/s: longest time without a confirm" "$(seconds "$(cat "$work/confirms")")" ""
	crash 2
	perf "$port" -p -u missed -x 4 -y 0 -s 1000 -C 250000 --persistent -c 1000 >/dev/null
	rm -f "$work"/{confirms,deliveries}
	load 300 "${clients[@]}" &
	loading=$!
	sleep 2
	start 2
	since=$SECONDS
	level missed 0
	report "the same while a node comes back that has missed 1 GB, which takes" "$((SECONDS - since)) s" ""
	pkill -TERM -P "$loading" # perf, which ends in order
	wait "$loading"
	report "longest time without a confirm meanwhile" "$(seconds "$(cat "$work/confirms")")" "0.10 s"
	report "the same without a delivery" "$(seconds "$(cat "$work/deliveries")")" "0.10 s"
}

backlog() {
	local type classic before
	fresh
	declare_quorum 0 small
	before=$(most 0)
	perf "$port" -p -u small -x 4 -y 0 -C 250000 --persistent -c 1000 >/dev/null
	report "1,000,000 messages of 16 B wait: most memory resident on the leader, above idle" "$(($(most 0) - before)) MiB" "100 MB"
	for type in classic quorum; do
		fresh
		ctl 0 queues declare backlog --type $type --leader node0 >/dev/null
		perf "$port" -p -u backlog -x 4 -y 0 -s 100 -C 1250000 --persistent -c 1000 >/dev/null
		[[ $type == quorum ]] || classic=$(most 0)
	done
	report "5,000,000 messages of 100 B wait: most memory resident on the leader; the goal is that of a classic queue" "$(most 0) MiB" "$classic MiB"
	report "the same on the other nodes" "$(most 1), $(most 2)" "$classic MiB"
	kill_leaders backlog " of 5,000,000 messages" -u backlog --queues 1 -x 1 -y 1 --verify=false -r 1000 -s 100 -q 10 --multi-ack 1 --consumer-delay 1ms
}

most() { awk '/^VmHWM/ {print int($2 / 1024)}' "/proc/${node[$1]}/status"; } # NODE: the most MiB that were ever resident

report "$(nproc) cores" figure goal
for part in "${parts[@]}"; do
	case $part in
	failover | hang | idle | many | backlog) "$part" ;;
	return) return_ ;;
	*)
		echo "there is no part $part" >&2
		exit 64
		;;
	esac
done
