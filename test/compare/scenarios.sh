#!/usr/bin/env bash
# The scenarios of "brokerctl perf scenario" on brokerd and RabbitMQ in turn, so that a noisy machine treats both alike, and what comes nearest to them on
# nats-server and ActiveMQ. Writes a table with medians and spread into docs/performance.md, and docs/performance.svg; -n only prints the table.
#
#   test/compare/scenarios.sh [-n] [RUNS [SECONDS [ROW...]]]     default: 3 runs of 5 seconds of all
#
# A row is SCENARIO, SCENARIO:quorum (quorum queues on one node) or SCENARIO:cluster (on three).
# With named rows the table is only printed.
#
# A run that is not over after LIMIT seconds (60), with declaring and deleting, breaks off: its broker starts anew, and goes on with the next scenario.
# Needs RabbitMQ (see common.sh), /proc, and TMPDIR on a disk that allows direct I/O;
# nats-server comes as a Go module, and ActiveMQ takes part if Debian's activemq is installed.
. "$(dirname "$0")/common.sh"
write=yes
if [[ ${1:-} == -n ]]; then
	write=
	shift
fi
runs=${1:-3} seconds=${2:-5}
shift $(($# < 2 ? $# : 2))
names=("$@")
if ((${#names[@]})); then
	write=
else
	names=({confirm,confirm-50,confirm-queues,confirm-large,confirm-window,tx,rpc,get,worker,connect}{,:quorum}
		transient publish mixed large persistent wan prefetch rate fanout topic headers consumers connections backlog replicated
		{confirm,confirm-window,replicated}:cluster)
fi
limit=${LIMIT:-60}
brokerd_port=${BROKERD_PORT:-16672} rabbit_port=${RABBIT_PORT:-15702} nats_port=${NATS_PORT:-15709}
brokers=(brokerd RabbitMQ)
# What nats-server has no counterpart for is left out. Its streams confirm before they sync.
declare -A nats=(
	[publish]="-kind memory -consumers 0"
	[mixed]="-kind memory -producers 4 -consumers 4"
	[large]="-kind core -size $((1 << 20))"
	[persistent]="-kind file"
	[rate]="-kind core -producers 100 -consumers 100 -rate 1000"
	[fanout]="-kind core -consumers 100 -fanout"
	[connections]="-kind core -producers 5000 -consumers 5000 -rate 1"
	[backlog]="-kind memory -consumers 0"
	[replicated]="-kind file"
	[replicated:cluster]="-kind file"
	[confirm-window:cluster]="-kind file -size 1024"
)
# ActiveMQ is driven by its own client, see activemq/Load.java.
declare -A activemq=(
	[confirm]="size=1024 window=1"
	[confirm-50]="size=1024 window=1 producers=50 consumers=5"
	[confirm-window]="size=1024 window=1000"
	[transient]="size=16"
	[large]="size=$((1 << 20))"
	[persistent]="window=1000"
)
need_rabbit
ulimit -n "$(ulimit -Hn)" # for 10,000 connections

commit=$(git rev-parse --short HEAD)
build
scenarios=$("$work/brokerctl" perf scenario --help)
for name in "${names[@]}"; do
	if ! [[ $name =~ ^[a-z][a-z0-9-]*(:quorum|:cluster)?$ && $scenarios == *$'\n'"  ${name%:*} "* ]]; then
		echo "no row \"$name\": give a name of \"brokerctl perf scenario\", alone or with :quorum or :cluster" >&2
		exit 64
	fi
	[[ -z ${nats[$name]:-} ]] || brokers[2]=nats-server
	[[ -z ${activemq[$name]:-} ]] || brokers[3]=ActiveMQ
done
[[ -z ${brokers[2]:-} ]] || build_nats
[[ -z ${brokers[3]:-} ]] || has_activemq || unset 'brokers[3]'
declare -A port=([brokerd]=$brokerd_port [RabbitMQ]=$rabbit_port [nats-server]=$nats_port [ActiveMQ]=${ACTIVEMQ_PORT:-15708})
declare -A roots=() # the pids of the nodes of each broker
nodes=0             # how many nodes each broker has at present

# stop BROKER: kills its nodes and deletes their data.
stop() {
	local p i
	for p in ${roots[$1]:-}; do
		# shellcheck disable=SC2046 # a list
		kill -9 $(family "$p") || true
		wait "$p" || true
		for i in "${!pids[@]}"; do [[ ${pids[i]} != "$p" ]] || unset 'pids[i]'; done
	done 2>/dev/null
	pids=("${pids[@]}")
	[[ -z ${roots[$1]:-} ]] || sleep 1
	roots[$1]=
	rm -rf "$work/$1-node"*
}

# start BROKER: an empty one, in the place of the one before.
start() {
	local processes=$nodes at=${port[$1]}
	stop "$1"
	case $1:$nodes in
	brokerd:1) start_node "$work" "$1-node" "$at" ;;
	brokerd:3)
		start_cluster "$work" "$1-node" "$at"
		wait_for $((at + 1)) $((at + 2))
		processes=1
		;;
	RabbitMQ:1) start_rabbit "$1-node" "$at" ;;
	RabbitMQ:3) start_rabbits "$1-node" "$at" ;;
	nats-server:*) start_nats "$1-node" "$at" "$nodes" ;;
	ActiveMQ:1) start_activemq "$1-node" "$at" ;;
	ActiveMQ:3) return ;;
	esac
	roots[$1]=${pids[*]: -processes}
	wait_for "$at"
	[[ $1 != RabbitMQ ]] || rabbit_version=${rabbit_version:-$(rabbitmq-diagnostics -q server_version)}
	sleep "$nodes"
}

# resize NODES: replaces all brokers, unless they have that many nodes.
resize() {
	local broker
	((nodes != $1)) || return 0
	nodes=$1
	for broker in "${brokers[@]}"; do stop "$broker"; done
	for broker in "${brokers[@]}"; do start "$broker"; done
}

# total ticks|resident BROKER: the sum over its nodes.
total() {
	local p sum=0
	for p in ${roots[$2]}; do sum=$((sum + $("$1" "$p"))); done
	echo "$sum"
}

# broke_off ROW BROKER LOG: the broker has not borne a run.
broke_off() {
	echo "$1: $2 broke off: $(tail -n 1 "$3")" >&2
	touch "$work/$1.$2.broken"
	start "$2"
}

# value OBJECT FIELD: a number out of the report of a run.
value() { awk -v object="\"$1\": {" -v field="\"$2\":" 'index($0, object) {inside = 1} inside && $1 == field {sub(",", "", $2); print $2; exit}' "$work/report"; }

# cores BROKER TICKS TIME: how many it has kept busy since then.
cores() { awk -v t=$(($(total ticks "$1") - $2)) -v from="${3/,/.}" -v to="${EPOCHREALTIME/,/.}" 'BEGIN {print t / 100 / (to - from)}'; }

measured() { [[ ($2 != nats-server || -n ${nats[$1]:-}) && ($2 != ActiveMQ || -n ${activemq[$1]:-}) ]]; }

# measure ROW BROKER: adds the results of a run to files in $work, unless the broker does not bear it.
measure() {
	local out=$work/$1.$2 before began=$EPOCHREALTIME flow latency=latency seconds=$seconds flags=()
	[[ ! -e $out.broken ]] || return 0
	[[ $1 != backlog ]] || seconds=$((4 * seconds)) # or until all is published
	[[ $1 != *:* ]] || flags+=(--queue-arg x-queue-type=quorum)
	[[ ${1%:*} != @(get|worker) ]] || flags+=(--count $((10000 * seconds))) # bounds the time for filling
	before=$(total ticks "$2")
	if [[ $2 == @(nats-server|ActiveMQ) ]]; then
		measured "$1" "$2" || return 0
		# shellcheck disable=SC2206 # lists
		case $2 in
		nats-server) flags=("$work/nats" -url "nats://127.0.0.1:$nats_port" -replicas "$nodes" -duration "${seconds}s" ${nats[$1]}) ;;
		ActiveMQ) flags=("${activemq_load[@]}" "tcp://127.0.0.1:${port[$2]}" "$seconds" ${activemq[$1]}) ;;
		esac
		if ! timeout --foreground -v -s KILL "$limit" "${flags[@]}" >"$work/report" 2>>"$work/$2.err"; then
			broke_off "$1" "$2" "$work/$2.err"
			return
		fi
		cores "$2" "$before" "$began" >>"$out.cores"
		awk '/on average/ {sub("/s", "", $2); print $2}' "$work/report" >>"$out.rate"
		awk '/p99/ {print $3}' "$work/report" >>"$out.p99"
		total resident "$2" >>"$out.memory"
		return
	fi
	if ! timeout --foreground -v -s KILL "$limit" "$work/brokerctl" perf scenario "${1%:*}" "${flags[@]}" --no-progress --uri "$(uri "${port[$2]}")" \
		--duration "${seconds}s" --output json >"$work/report" 2>>"$work/perf.err"; then
		broke_off "$1" "$2" "$work/perf.err"
		return
	fi
	cores "$2" "$before" "$began" >>"$out.cores"
	for flow in received confirmed published; do [[ $(value $flow total) == 0 ]] || break; done
	[[ $flow != confirmed ]] || latency=confirm_latency
	value "$flow" rate_avg >>"$out.rate"
	value $latency p99_us >>"$out.p99"
	total resident "$2" >>"$out.memory"
	if [[ $2 == brokerd && $(value options persistent) == true && $(value confirmed total) != 0 ]]; then
		local window
		window=$(value options confirm)
		disk "$(value options size)" $(((window ? window : 1) * $(value options producers))) >>"$work/$1.disk.rate"
	fi
}

for name in "${names[@]}"; do
	if [[ $name == *:cluster ]]; then resize 3; else resize 1; fi
	echo "measuring $name" >&2
	for _ in $(seq "$runs"); do
		for broker in "${brokers[@]}"; do measure "$name" "$broker"; done
	done
	[[ -z ${brokers[3]:-} || -z ${activemq[$name]:-} ]] || start ActiveMQ # its load leaves queues behind
done

# figures ROW BROKER: median, lowest and highest rate, p99 in µs, cores, MiB; all 0 if the first run broke off.
figures() {
	local f=$work/$1.$2
	touch "$f".{rate,p99,cores,memory}
	echo "$(median <"$f.rate") $(sort -g "$f.rate" | awk 'NR == 1 {low = $1} {high = $1} END {print int(low), int(high)}') $(median <"$f.p99") $(median <"$f.cores") $(median <"$f.memory")"
}

table() {
	cat <<-END
		Commit \`$commit\` and RabbitMQ $rabbit_version on $(nproc) cores ($(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo)), which also run the load generator.
		Rates are messages received per second, or published if there is no consumer: medians of $runs runs of
		$seconds s, ± half their range. The last three columns are brokerd / RabbitMQ and include set-up and
		clean-up. A run "failed" if it ended with an error or took more than $limit s.

		| load | brokerd | RabbitMQ | ratio | disk | nats-server | ActiveMQ | p99 ms | cores | MiB |
		| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |
	END
	local name column
	for name in "${names[@]}"; do
		for column in brokerd RabbitMQ disk nats-server ActiveMQ; do
			echo "$(figures "$name" $column) $([[ ! -e $work/$name.$column.broken ]] || echo broken)"
		done | awk -v name="$name" '
			function grouped(n) { return n < 1000 ? n : sprintf("%s,%03d", grouped(int(n / 1000)), n % 1000) }
			function cell(format, v) { return v ? sprintf(format, v) : "-" }
			function pair(format, v) { return cell(format, v[1]) " / " cell(format, v[2]) }
			{ rate[NR] = $1; p99[NR] = $4 / 1000; cores[NR] = $5; memory[NR] = $6 }
			$1 { text[NR] = sprintf("%s ±%.0f%%", grouped(int($1)), 50 * ($3 - $2) / $1) }
			$7 { text[NR] = text[NR] ($1 ? ", then " : "") "failed" }
			END {
				printf "| %s | %s | %s | %s | %s | %s | %s | %s | %s | %s |\n", name, text[1], text[2], cell("%.1f", rate[2] ? rate[1] / rate[2] : 0),
					text[3], text[4], text[5], pair("%.1f", p99), pair("%.2f", cores), pair("%d", memory)
			}'
	done
}

# plot: a bar for each median, of a length by its logarithm: 10 to 10,000,000 messages a second.
plot() {
	local name broker
	for name in "${names[@]}"; do
		for broker in "${brokers[@]}"; do
			if measured "$name" "$broker"; then echo "$name $broker $(figures "$name" "$broker")"; fi
		done
	done | awk '
		{ name[NR] = $1; broker[NR] = $2; rate[NR] = $3 }
		END {
			printf "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"830\" height=\"%d\" font-family=\"sans-serif\" font-size=\"12\">\n", NR * 20 + 40
			print "<rect width=\"100%\" height=\"100%\" fill=\"white\"/>"
			fill["brokerd"] = "#0b7285"; fill["RabbitMQ"] = "#e8590c"; fill["nats-server"] = "#868e96"; fill["ActiveMQ"] = "#862e9c"
			for (i = 1; i <= NR; i++) {
				length_ = rate[i] > 10 ? (log(rate[i]) / log(10) - 1) * 80 : 1
				y += name[i] == name[i - 1] ? 16 : 24
				if (name[i] != name[i - 1]) printf "<text x=\"10\" y=\"%d\">%s</text>\n", y, name[i]
				printf "<rect x=\"170\" y=\"%d\" width=\"%.1f\" height=\"14\" fill=\"%s\"/>\n", y - 12, length_, fill[broker[i]]
				printf "<text x=\"%.1f\" y=\"%d\">%s %s</text>\n", 176 + length_, y, broker[i], rate[i] ? sprintf("%d/s", rate[i]) : "failed"
			}
			print "</svg>"
		}'
}

table | tee "$work/table"
[[ -n $write ]] || exit 0
plot >docs/performance.svg
awk -v table="$work/table" '
	/<!-- scenarios end -->/ { skip = 0 }
	!skip { print }
	/<!-- scenarios begin -->/ { skip = 1; while ((getline line < table) > 0) print line }
' docs/performance.md >"$work/performance.md"
cat "$work/performance.md" >docs/performance.md
