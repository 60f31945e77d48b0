#!/usr/bin/env bash
# What moderate message rates cost: CPU time of the broker, not of the load generator, on a lone node, and on a cluster of three for a
# queue of the client's own node and for one of another node. With a second build both are measured in turn, so that a noisy machine
# treats them alike. Prints the medians of the runs.
#
#   test/compare/cpu.sh [-b DIR] [RATE [RUNS [SECONDS [FLAG...]]]]     default: 100000 messages/s, 5 runs of 3 seconds, --auto-ack
#
# DIR has the brokerd of the other build; FLAGs are of "brokerctl perf". Needs /proc.
. "$(dirname "$0")/common.sh"
builds=()
if [[ ${1:-} == -b ]]; then
	builds=("$2")
	shift 2
fi
rate=${1:-100000} runs=${2:-5} seconds=${3:-3}
shift $(($# < 3 ? $# : 3))
flags=("$@")
((${#flags[@]})) || flags=(--auto-ack)
first=$((5672 + ${PORT_OFFSET:-13000})) # port of the first cluster; the lone nodes and the second cluster have ports above

build
builds+=("$work")

alone=() cluster=()
for i in "${!builds[@]}"; do
	port=$((first + 100 * i))
	start_node "${builds[$i]}" "alone$i" $((port + 50))
	alone+=("${pids[-1]}")
	start_cluster "${builds[$i]}" "dev$i" "$port"
	cluster+=("${pids[-1]}")
done
for i in "${!builds[@]}"; do
	port=$((first + 100 * i))
	wait_for $((port + 50)) "$port" $((port + 1)) $((port + 2))
	perf $((port + 50)) -u alone --keep -y 0 -C 1 >/dev/null
	perf "$port" -u own --keep -y 0 -C 1 >/dev/null
	perf $((port + 1)) -u other --keep -y 0 -C 1 >/dev/null
done
sleep 2

# measure FILE PID [PORT QUEUE]: adds the cores that were busy during a run with load, or without.
measure() {
	local before after
	before=$(ticks "$2")
	if [[ -n ${3:-} ]]; then
		perf "$3" -u "$4" -p -r "$rate" --duration "${seconds}s" "${flags[@]}" >>"$work/perf.out"
	else
		sleep "$seconds"
	fi
	after=$(ticks "$2")
	echo "$((after - before)) $seconds" | awk '{printf "%.3f\n", $1 / 100 / $2}' >>"$work/$1"
}

for _ in $(seq "$runs"); do
	for i in "${!builds[@]}"; do
		port=$((first + 100 * i))
		measure "$i.alone.idle" "${alone[$i]}"
		measure "$i.alone" "${alone[$i]}" $((port + 50)) alone
		measure "$i.cluster.idle" "${cluster[$i]}"
		measure "$i.own" "${cluster[$i]}" "$port" own
		measure "$i.other" "${cluster[$i]}" "$port" other
	done
done

echo "$(nproc) cores, $runs runs of $seconds s, $rate messages/s in and out; cores busy in all brokers (median)"
printf '%-40s' scenario
for i in "${!builds[@]}"; do printf ' %12s' "$([[ ${builds[$i]} == "$work" ]] && echo "this code" || echo "other build")"; done
printf '\n'
while read -r file name; do
	printf '%-40s' "$name"
	for i in "${!builds[@]}"; do printf ' %12.3f' "$(median <"$work/$i.$file")"; done
	printf '\n'
done <<-END
	alone.idle one node, nothing to do
	alone one node
	cluster.idle three nodes, nothing to do
	own three nodes, queue of the client's node
	other three nodes, queue of another node
END
