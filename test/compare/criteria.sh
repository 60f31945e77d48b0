#!/usr/bin/env bash
# Checks the six performance targets on one node. Prints a table of medians, and exits with 1 if a target is missed.
# A bare TCP relay is the reference for the CPU time: it shows what the machine's sockets cost.
#
#   test/compare/criteria.sh [RUNS [SECONDS]]     default: 3 runs of 5 seconds
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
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

# measure ROW FLAG...: adds the results of the runs to files in $work.
measure() {
	local out=$work/$1.brokerd
	for _ in $(seq "$runs"); do
		load "${@:2}" --duration "$seconds"
		value broker cpu_cores >>"$out.cores"
		value latency p99_us >>"$out.p99"
		value received rate_avg >>"$out.received"
		value confirmed rate_avg >>"$out.confirmed"
	done
}

# judge TITLE ROW WHAT DIVISOR "at least"|under|exactly TARGET: the row for a figure.
judge() {
	local met=yes
	awk -v n="$(figure "$2" brokerd "$3")" -v d="$4" -v how="$5" -v t="$6" '
		BEGIN {n /= d; exit !(how == "under" ? n < t : how == "exactly" ? n == t : n >= t)}' || met=no missed=1
	cells "$1" "$5 $(rounded "$6")" "$(spread "$2" brokerd "$3" "$4")" $met
}

# relayed ROW PAUSE: measures a relay that passes the publisher's writes on. The node behind it drops them.
relayed() {
	"$work/relay" "127.0.0.1:$((port + 1))" "127.0.0.1:$port" "$2" 2>"$work/relay.log" &
	pids+=($!)
	wait_for $((port + 1))
	port=$((port + 1)) measure "$1" --rate 100000 --consumers 0 --queues 0 --routing-key perf-0
	end "${pids[-1]}"
}

heading "one node, messages of 16 B" target measured met
for run in $(seq "$runs"); do
	restart "memory$run"
	load scenario publish --keep
	awk '/^VmHWM/ {print $2}' "/proc/${pids[-1]}/status" >>"$work/queued.brokerd.memory"
done
judge "peak MB with 1,000,000 messages queued" queued memory 976.5625 under 500

restart rates
percent=$(nproc)e-2
relayed bare 0
relayed paced 1ms
measure steady --rate 100000 --auto-ack
judge "% of the machine's CPU at 100,000 messages a second" steady cores "$percent" under 10
cells "the same for a bare TCP relay of the publisher's writes" - "$(spread bare brokerd cores "$percent")" -
cells "the same for a relay that reads once a millisecond" - "$(spread paced brokerd cores "$percent")" -
judge "p99 from publisher to consumer at that rate, ms" steady p99 1000 under 10
measure transient scenario transient
judge "transient messages a second" transient received 1 "at least" 1000000
measure persistent scenario persistent --consumers 0
judge "persistent messages synced and confirmed a second, without a consumer" persistent confirmed 1 "at least" 100000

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
missing=$((confirmed - $(value received total)))
echo $((missing > $(value verification lost) ? missing : $(value verification lost))) >"$work/kill.brokerd.lost"
judge "lost by one \`kill -9\` under load, of $(rounded "$confirmed") confirmed" kill lost 1 exactly 0
rm "$work"/*.{log,err} # they do not explain a missed target
exit $missed
