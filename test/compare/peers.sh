#!/usr/bin/env bash
# brokerd beside RabbitMQ, NATS, Kafka, Pulsar and Artemis, under one load generator (peers/load). Three nodes run on the hosts of
# lab.sh, and a single node on this machine's own disk. Prints tables, and exits with 1 if a broker is missing or a run breaks off.
#
#   test/compare/peers.sh [-w|-a] [PATTERN]   measures the rows whose names match, by default all
#   test/compare/peers.sh -r                  rewrites the pages from the stored figures
#   test/compare/peers.sh -i                  only installs the peers, into brokerd-peers in the user's cache
#
# -w stores the figures in peers/figures.tsv, and rewrites the tables in docs/performance.md and README.md. So does -a, which keeps
# the stored figures that it does not measure again.
#
# BROKERS names those to run. LavinMQ takes part if LAVINMQ names its program. TIME (5) is about the seconds that count in a row, and
# scales the warm-ups; 0.2 tries the script. A row fails after LIMIT seconds (45). After BUDGET seconds (1800), without the
# installation, the remaining rows are reported as not measured. BIN is a directory with brokerd and brokerctl, and JAVA a JVM.
# Needs what hosts.sh needs, a JDK from 17 on, Maven and micromamba.
. "$(dirname "$0")/common.sh"
. test/compare/lab.sh
. test/compare/peers/brokers.sh

# name|title|warm-up and measured time, in units of TIME|flags of the generator
declare -A titles times loads
while IFS='|' read -r name title time load; do titles[$name]=$title times[$name]=$time loads[$name]=$load; done <<END
one|one publisher awaits each confirm|0.2 1|-durable -window 1 -consumers 3
twenty|20 publishers await each confirm|0.2 1|-durable -window 1 -publishers 20 -consumers 3
queues|20 publishers, 12 queues|0.2 1|-durable -window 1 -publishers 20 -queues 12 -consumers 12
window|1,000 confirms outstanding|0.8 1.4|-durable -consumers 3
wan-twenty|20 publishers, 50 ms apart|0.2 0.8|-durable -window 1 -publishers 20 -consumers 3
wan-window|1,000 outstanding, 50 ms apart|0.5 0.8|-durable -consumers 3
small|transient, 16 B|0.2 0.6|-size 16 -lag 20000
mixed|transient, 1 KiB|0.2 0.6|-lag 5000
durable|1,000 confirms outstanding|0.2 0.8|-durable -lag 4000
backlog|backlog|0 0.5|-durable -backlog -most 500000
large|1 MB, 16 outstanding|0.2 0.6|-durable -size 1000000 -window 16 -prefetch 16 -lag 64
heavy|1 MB backlog|0 0.4|-durable -backlog -size 1000000 -window 16 -prefetch 16 -most 600
connections|10,000 connections, 16 B|0.2 0.6|-size 16 -queues 100 -consumers 10000
consumers|100,000 consumers, 16 B|0.2 0.6|-size 16 -queues 1000 -consumers 100000 -connections 100
END
replicated="one twenty queues window wan-twenty wan-window"
transient="small mixed" durable="durable backlog large heavy" crowds="connections consumers"

# What runs, in this order. docs/performance.md explains the promises. The three nodes come first, because start_rabbit changes the
# environment. JetStream drains a backlog with a sync for each message, so it gets a short one.
# nodes|broker and its setting|promise|rows|further flags of the generator
plan="3|brokerd|equal|$replicated
3|RabbitMQ|equal|$replicated
3|NATS always|equal|$replicated
3|NATS 2m|weaker|$replicated
3|Kafka|equal|$replicated|-variant sync
3|Kafka|weaker|$replicated
1|brokerd|equal|$transient $durable $crowds
1|NATS always|equal|$transient
1|NATS always|equal|durable large heavy|-variant atomic
1|NATS always|equal|backlog|-variant atomic -most 12000
1|NATS 2m|weaker|$durable
1|NATS none|weaker|$transient $crowds|-variant core
1|RabbitMQ|equal|$durable|-variant quorum
1|RabbitMQ|weaker|$durable
1|RabbitMQ|equal|$transient $crowds
1|Kafka|equal|$durable|-variant sync
1|Kafka|equal|$transient
1|Kafka|weaker|$durable
1|Pulsar|equal|$durable
1|Artemis|equal|$transient $durable $crowds
1|LavinMQ|equal|$transient $durable $crowds"

arguments=("$@") mode=
[[ ${1:-} != -[wari] ]] || { mode=$1 && shift; }
pattern=${1:-} time=${TIME:-5} limit=${LIMIT:-45} budget=${BUDGET:-1800} stored=test/compare/peers/figures.tsv
chosen=${BROKERS:-brokerd RabbitMQ NATS Kafka Pulsar Artemis${LAVINMQ:+ LavinMQ}}
valid='^[0-9.]*[1-9][0-9.]*:[1-9][0-9]*:[1-9][0-9]*:((brokerd|RabbitMQ|NATS|Kafka|Pulsar|Artemis|LavinMQ) ?)+$'
[[ $# -le 1 && $pattern != -* && $time:$limit:$budget:$chosen =~ $valid ]] ||
	{ echo "usage: [BROKERS='brokerd NATS ...'] [TIME=S] [LIMIT=S] [BUDGET=S] $0 [-w|-a|-r|-i] [PATTERN]" >&2 && exit 64; }
printf '%s\n' "${!titles[@]}" | grep -E -- "$pattern" >/dev/null ||
	{ echo "no row matches $pattern; there are: $replicated $transient $durable $crowds" >&2 && exit 64; }

if [[ $mode == -r ]]; then
	go run ./test/compare/peers/report -w $stored
	exit
fi

status=0
if [[ -z ${HOSTS_BUILT:-} ]]; then # the lab reaches no registry
	for broker in $chosen; do
		installed "$broker" || install_broker "$broker" || { echo "$broker could not be installed" >&2 && status=1; }
	done
	[[ $mode != -i ]] || exit $status
	export PEERS_DEADLINE=$((EPOCHSECONDS + budget))
fi
brokers= # enter_lab would insist on RabbitMQ
enter_lab peers/load peers/report
ulimit -n "$(ulimit -Hn)"

# remaining: the seconds left for measuring. The rest of the budget is for the end.
remaining() { echo $((PEERS_DEADLINE - 15 - EPOCHSECONDS)); }
scaled() { awk -v n="$1" -v time="$time" 'BEGIN {print n * time "s"}'; }

# generate LIMIT FLAG...: a run of the generator on the running broker, with its figures in $work/lines and an error in $work/error.
generate() {
	local n addresses='' disks='' seconds=$(($1 < $(remaining) ? $1 : $(remaining)))
	((seconds > 3)) || { echo "not measured in the time given" >"$work/error" && return 1; }
	for n in "${hosts[@]}"; do addresses+=,$(for_clients "$n"):$port disks+=" $(dirname "$(data_of "$n")")"; done
	"$work/load" -protocol "$protocol" -nodes "${addresses#,}" -pids "${nodes[*]}" -disks "$disks" -limit "${seconds}s" "${@:2}" \
		>"$work/lines" 2>"$work/error"
}

# warm_up BROKER lets a JVM compile the code that the rows need. The first run also waits for the start.
warm_up() {
	local n=${#hosts[@]}
	generate $((2 * limit)) -durable -window 1 -publishers 20 -consumers "$n" -warmup 0s -duration "$(scaled $((n + 1)))" || return
	generate "$limit" -durable -consumers "$n" -warmup 0s -duration "$(scaled 1.2)" || return
	[[ $1 != Artemis ]] || generate "$limit" -size 16 -warmup 0s -duration "$(scaled 1)"
}

halt() {
	((${#started[@]})) || return 0
	stop_hosts
	await rm -rf "$work"/node* "$work"/host?.log
}

# ready BROKER [SETTING]: starts it unless it runs. Otherwise it fails with the reason in $work/error.
declare -A broken=() # the reasons for the setups that did not start
ready() {
	if ! installed "$1"; then
		echo "not installed"
	elif (($(remaining) < 4)); then
		echo "not measured in the time given"
	elif [[ -n ${broken[$setup]:-} ]]; then
		echo "${broken[$setup]}"
	fi >"$work/error"
	[[ ! -s $work/error ]] || return 1
	((${#started[@]} == 0)) || return 0

	mkdir -p "$work/node"
	patience=$((limit < $(remaining) ? limit : $(remaining)))
	if "launch_$1" "${@:2}" && { ! in_java "$1" || warm_up "$1"; }; then
		patience=120
		return
	fi
	patience=120
	broken[$setup]="did not start$(sed -n '1s/^/: /p' "$work/error")"
	echo "${broken[$setup]}" >"$work/error"
	return 1
}

# record ROW BROKER PROMISE FAILURE: a line of figures for each line of the generator, or the failure in their place.
record() {
	local i names=("$1") parts=("${titles[$1]}") lines=()
	[[ ${loads[$1]} != *-backlog* ]] || names=("$1-fill" "$1-drain") parts=("${titles[$1]}, filling" "${titles[$1]}, draining")
	[[ -n $4 ]] || mapfile -t lines <"$work/lines"
	for i in "${!names[@]}"; do
		printf '%s\t' "${names[i]}" "${parts[i]}" "${#hosts[@]}" "$2" "${versions[$2]:-}" "$3" "$4"
		echo "${lines[i]:-}"
	done >>"$figures"
}

# measure ROW PROMISE FLAGS BROKER [SETTING]
measure() {
	local warmup duration failure=
	echo "$SECONDS s: measuring $1 on ${*:4}, $2 promise" >&2
	read -r warmup duration <<<"${times[$1]}"
	if ready "${@:4}"; then
		sync -f "$work" # or this row would pay for the unsynced writes of the one before
		[[ $1 != wan-* ]] || { set_links 25 && sleep 0.2; }
		# shellcheck disable=SC2086 # lists
		generate "$limit" ${loads[$1]} $3 -warmup "$(scaled "$warmup")" -duration "$(scaled "$duration")" || failure=failed
		heal
	else
		failure=failed
	fi
	if [[ -n $failure ]]; then
		failure=$(head -n 1 "$work/error" | tr '\t' ' ' | cut -c -120)
		failure=${failure:-the generator was killed} status=1
		cat "$work/error" >&2
		tail -n 5 "$work"/{node,host?}.log >&2 2>/dev/null || true
	fi
	record "$1" "$4" "$2" "$failure"

	# A single node that starts quickly is new in each row, so that its memory is that row's.
	if [[ -n $failure || (${#hosts[@]} == 1 && $4 == @(brokerd|NATS|LavinMQ)) ]]; then halt; fi
}

# heading_of_figures: where the figures come from, and the names of their columns.
heading_of_figures() {
	echo "# commit $commit"
	echo "# machine $(machine)"
	echo "# time $time"
	echo "# java $("$java" -version 2>&1 | sed -n '1s/[^"]*"\([^"]*\)".*/\1/p')"
	printf '%s\t' row title nodes broker version promise failure
	"$work/load" -columns
}

figures=$work/figures.tsv
[[ -z $mode ]] || figures=$stored
if [[ $mode != -a ]]; then
	heading_of_figures >"$figures"
elif ! cmp -s <(heading_of_figures) <(head -n 5 "$figures"); then
	echo "the stored figures are of another commit, machine, TIME or Java; use -w" >&2
	exit 65
fi

make_hosts
setup=
while IFS='|' read -r -u 3 count start promise rows flags; do
	[[ " $chosen " == *" ${start% *} "* ]] || continue
	[[ $setup == "$count $start" ]] || halt
	setup="$count $start"
	if ((count == 3)); then hosts=(1 2 3); else hosts=(0); fi
	for row in $rows; do
		# shellcheck disable=SC2086 # a broker and its setting
		[[ ! $row =~ $pattern ]] || measure "$row" "$promise" "$flags" $start
	done
done 3<<<"$plan"
halt

"$work/report" ${mode:+-w} "$figures"
exit $status
