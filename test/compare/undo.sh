#!/usr/bin/env bash
# Measures undo and replay on one node, with persistent messages of 1 KiB. "cost" gives the broker's
# CPU time for a flow in which nothing is lost. "restore" purges a backlog and brings it back, and
# then lets a shovel move the same messages to another queue.
#
#   test/compare/undo.sh [cost|restore|all] [RUNS] [MESSAGES] [classic|quorum]     default: all 3 1000000 classic
. "$(dirname "$0")/common.sh"
what=${1:-all} runs=${2:-3} messages=${3:-1000000} type=${4:-classic} port=${BROKERD_PORT:-15861}
build

now() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }
ctl() { "$work/brokerctl" --data-dir "$work/node" "$@" 2>>"$work/ctl.err"; }
load() { perf "$port" -u work --predeclared -s 1024 --persistent -c 1000 -C "$messages" -z 0 --keep "$@" >/dev/null; }

# fresh AGE [FLAG...]: a new node with these defaults and the queue "work".
fresh() {
	[[ -z ${node:-} ]] || end "$node"
	rm -rf "$work/node"
	start_node "$work" node "$port"
	node=${pids[-1]}
	wait_for "$port"
	ctl undo default "$@" >/dev/null
	ctl queues declare work --type "$type" >/dev/null
}

# stored: waits until the bins have everything.
stored() { ctl undo restore work --dry-run --reason expired >/dev/null; }

# timed NAME COMMAND...: notes its milliseconds, and the node's CPU time and highest anonymous memory.
timed() {
	local begin before
	begin=$(now) before=$(ticks "$node")
	while awk '/^RssAnon/ {print int($2 / 1024)}' "/proc/$node/status"; do sleep 0.1; done >>"$work/$1.mib" &
	pids+=($!)
	"${@:2}" >"$work/out"
	echo $(($(now) - begin)) >>"$work/$1.ms"
	echo $((10 * ($(ticks "$node") - before))) >>"$work/$1.cpu"
	end "${pids[-1]}"
}

report() {
	heading "$messages messages, $type" ms "CPU ms" "most MiB"
	for name; do cells "$name" "$(median <"$work/$name.ms")" "$(median <"$work/$name.cpu")" "$(sort -n "$work/$name.mib" | tail -1)"; done
}

flow() { load -q 1000 && stored; }

shovel() {
	ctl set_parameter shovel s '{"src-uri": "amqp://", "src-queue": "work", "src-delete-after": "queue-length", "dest-uri": "amqp://", "dest-queue": "far"}'
	while ctl list_parameters | grep src-uri; do sleep 0.2; done
}

if [[ $what != restore ]]; then
	for _ in $(seq "$runs"); do
		fresh off
		timed off flow
		fresh 1h
		timed undo flow
		fresh 1h --replay 1h
		timed replay flow
		ctl undo list --output csv | grep "acknowledged,$messages," >/dev/null
	done
	report off undo replay
fi
if [[ $what != cost ]]; then
	for _ in $(seq "$runs"); do
		fresh 1h
		ctl queues declare far --type "$type" >/dev/null
		timed fill load -y 0
		timed purge ctl queues purge work --yes
		timed keep stored
		timed restore ctl undo restore work
		timed shovel shovel
		ctl queues purge far --yes --forever | grep "removed $messages " >/dev/null # only a run that has moved everything counts
	done
	report fill purge keep restore shovel
fi
