#!/usr/bin/env bash
# Message groups on one node, with transient and persistent messages in a classic queue and with a quorum queue.
#
#   test/compare/groups.sh [many|skewed|stuck...]     by default all
#
#   many     100,000 groups, 16 consumers, prefetch 100. The goal is half the rate of the same queue without groups.
#   skewed   64 consumers that take 10 ms, 1,000 groups of skewed size. The goal is 90% of what the largest group allows.
#            Beside it runs RabbitMQ with a consistent-hash exchange and 64 classic queues, unless PEERS is empty.
#   stuck    1,000,000 messages of a stuck group at the head. The goal is a p99 under 50 ms for the others.
#
# RUNS (3) and DURATION (2 seconds) apply to many. KINDS selects the queues. BIN is a directory with brokerd, brokerctl and groups,
# which are otherwise built.
. "$(dirname "$0")/common.sh"
(($#)) || set -- many skewed stuck
port=${PORT:-18672}
read -ra kinds <<<"${KINDS:-transient persistent quorum}"
declare -A flags=([transient]="" [persistent]="--persistent -c 5000" [quorum]="--persistent -c 5000 --queue-arg x-queue-type=quorum")

if [[ -n ${BIN:-} ]]; then ln -s "$BIN"/{brokerd,brokerctl} "$work"; else build; fi
if [[ -x ${BIN:-$work}/groups ]]; then ln -s "$BIN/groups" "$work"; else go build -o "$work/" ./test/compare/groups; fi
start_node "$work" node "$port"
wait_for "$port"

row() { printf '%-34s %12s %12s %8s\n' "$@"; }
load() { "$work/groups" -uri "$(uri "$1")" "${@:2}"; }
queues() { "$work/brokerctl" --data-dir "$work/node" queues "$@"; }

many() {
	row "100,000 groups, messages/s" without with share
	for kind in "${kinds[@]}"; do
		read -ra these <<<"${flags[$kind]} --size 16 --consumers 16 -q 100 -e keys -t fanout --routing-keys 100000 -z ${DURATION:-2}"
		for _ in $(seq "${RUNS:-3}"); do
			perf "$port" "${these[@]}" | rate >>"$work/$kind.without"
			perf "$port" "${these[@]}" --queue-arg x-group-by=routing-key | rate >>"$work/$kind.with"
		done
		without=$(median <"$work/$kind.without") with=$(median <"$work/$kind.with")
		row "  $kind" "$without" "$with" "$((100 * ${with%.*} / ${without%.*}))%"
	done
}

skewed() {
	row "1,000 skewed groups" messages/s "of the limit"
	for kind in "${kinds[@]}"; do
		result=$(load "$port" -kind "$kind")
		row "  $kind" "${result% *}" "${result#* }"
		[[ $kind != transient ]] || continue
		result=$(load "$port" -kind "$kind" -in-flight 2) # does not wait for the disk
		row "  $kind, max-in-flight 2" "${result% *}" "${result#* }"
	done
	[[ -n ${PEERS-RabbitMQ} ]] || return 0
	need_rabbit
	echo '[rabbitmq_consistent_hash_exchange].' >"$work/plugins"
	start_rabbit rabbit $((port + 10))
	wait_for $((port + 10))
	result=$(load $((port + 10)) -hashed)
	row "  RabbitMQ, 64 queues, transient" "${result% *}" "${result#* }"
}

stuck() {
	row "behind a stuck group" "p99, ms" "queue, MiB"
	for kind in "${kinds[@]}"; do
		result=$(load "$port" -kind "$kind" -stuck 1000000)
		row "  $kind" "$result" $(($(queues list --columns memory --output csv | tail -n 1) >> 20))
		queues delete groups --yes >/dev/null
	done
}

for name in "$@"; do
	case $name in
	many) many ;;
	skewed) skewed ;;
	stuck) stuck ;;
	*) echo "no load $name: use many, skewed or stuck" >&2 && exit 64 ;;
	esac
done
