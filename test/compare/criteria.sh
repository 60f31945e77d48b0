#!/usr/bin/env bash
# Checks the six performance targets on one node. Prints a table of medians, and exits with 1 if a target is missed.
# A bare TCP relay is the reference for the CPU time: it shows what the machine's sockets cost.
#
#   test/compare/criteria.sh [RUNS [SECONDS]]     default: 3 runs of 5 seconds
. "$(dirname "$0")/common.sh"
runs=${1:-3} seconds=${2:-5} port=${BROKERD_PORT:-16672} missed=0
build
go build -o "$work/" ./test/compare/relay

# restart NAME: kills the node, and starts one with the data of that name.
restart() {
	end "${pids[@]}"
	start_node "$work" "$1" "$port"
	wait_for "$port"
}

load() { perf "$port" "$@" --output json --broker-pid "${pids[-1]}" >"$work/report"; }

# measure OBJECT FIELD FLAG...: sets figure to the median of the runs.
measure() {
	for _ in $(seq "$runs"); do
		load "${@:3}" --duration "$seconds"
		value "$1" "$2"
	done >"$work/figures"
	figure=$(median <"$work/figures")
}

# judge TITLE DIVISOR "at least"|under|exactly TARGET: the row for figure.
judge() {
	local met=yes
	awk -v n="$figure" -v d="$2" -v how="$3" -v t="$4" 'BEGIN {n /= d; exit !(how == "under" ? n < t : how == "exactly" ? n == t : n >= t)}' || met=no missed=1
	cells "$1" "$3 $(rounded "$4")" "$(rounded "$figure" "$2")" $met
}

# relayed PAUSE: sets figure to the cores that a relay needs to pass the publisher's writes on. The node behind it drops them.
relayed() {
	"$work/relay" "127.0.0.1:$((port + 1))" "127.0.0.1:$port" "$1" 2>"$work/relay.log" &
	pids+=($!)
	wait_for $((port + 1))
	port=$((port + 1)) measure broker cpu_cores --rate 100000 --consumers 0 --queues 0 --routing-key perf-0
	end "${pids[-1]}"
}

heading "one node, messages of 16 B" target measured met
restart memory
load scenario publish --keep
figure=$(awk '/^VmHWM/ {print $2}' "/proc/${pids[0]}/status")
judge "peak MB with 1,000,000 messages queued" 976.5625 under 500

restart rates
percent=$(nproc)e-2
relayed 0
bare=$figure
relayed 1ms
paced=$figure
measure broker cpu_cores --rate 100000 --auto-ack
judge "% of the machine's CPU at 100,000 messages a second" "$percent" under 10
cells "the same for a bare TCP relay of the publisher's writes" - "$(rounded "$bare" "$percent")" -
cells "the same for a relay that reads once a millisecond" - "$(rounded "$paced" "$percent")" -
measure latency p99_us --rate 100000 --auto-ack
judge "p99 from publisher to consumer at that rate, ms" 1000 under 10
measure received rate_avg scenario transient
judge "transient messages a second" 1 "at least" 1000000
measure confirmed rate_avg scenario persistent --consumers 0
judge "persistent messages synced and confirmed a second, without a consumer" 1 "at least" 100000

# Confirms come in order, so the confirmed messages are there if as many arrive without a gap.
restart loss
load scenario persistent --consumers 0 --keep --duration 0 &
sleep "$seconds"
loading=$!
restart loss
wait $loading || true # its broker has died
confirmed=$(value confirmed total)
((confirmed > 0))
load scenario persistent --producers 0 --duration 0 --drain --verify || true # the report says what is lost
figure=$((confirmed - $(value received total)))
figure=$((figure > $(value verification lost) ? figure : $(value verification lost)))
judge "lost by \`kill -9\` under load, of $(rounded "$confirmed") confirmed" 1 exactly 0
rm "$work"/*.{log,err} # they do not explain a missed target
exit $missed
