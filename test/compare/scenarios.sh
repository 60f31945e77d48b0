#!/usr/bin/env bash
# The scenarios of "brokerctl perf scenario" on brokerd and RabbitMQ in turn, so that a noisy machine treats both alike, and what comes nearest to them on
# nats-server. Writes a table with medians and spread into docs/performance.md and a plot beside it, docs/performance.svg; -n only prints the table.
#
#   test/compare/scenarios.sh [-n] [RUNS [SECONDS [NAME...]]]     default: 3 runs of 5 seconds of all
#
# A run that is not over after LIMIT seconds (60), with declaring and deleting, breaks off: its broker starts anew, and goes on with the next scenario.
# Needs rabbitmq-server (Debian's package) and /proc; nats-server comes as a Go module.
. "$(dirname "$0")/common.sh"
write=yes
if [[ ${1:-} == -n ]]; then
	write=
	shift
fi
runs=${1:-3} seconds=${2:-5}
shift $(($# < 2 ? $# : 2))
names=("$@")
((${#names[@]})) || names=(publish mixed large persistent wan prefetch rate fanout topic headers consumers connections backlog replicated)
limit=${LIMIT:-60}
brokerd_port=${BROKERD_PORT:-15701} rabbit_port=${RABBIT_PORT:-15702} nats_port=${NATS_PORT:-15709}
brokers=(brokerd RabbitMQ nats-server)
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
)
need_rabbit
ulimit -n "$(ulimit -Hn)" # for 10,000 connections

build
build_nats
declare -A port=([brokerd]=$brokerd_port [RabbitMQ]=$rabbit_port [nats-server]=$nats_port) root=()
printf '%s\n' "max_pending: 1GB" 'write_deadline: "60s"' >"$work/nats.conf" # it would cut off consumers that are slower than publishers

# start BROKER: an empty one, in the place of the one before.
start() {
	if [[ -n ${root[$1]:-} ]]; then
		# shellcheck disable=SC2046 # a list
		kill -9 $(family "${root[$1]}") 2>/dev/null || true
		wait "${root[$1]}" 2>/dev/null || true
		sleep 1
	fi
	case $1 in
	brokerd)
		rm -rf "$work/node"
		start_node "$work" node "$brokerd_port"
		;;
	RabbitMQ)
		rm -rf "$work/compare.mnesia"
		start_rabbit compare "$rabbit_port"
		;;
	nats-server)
		rm -rf "$work/nats.data"
		"$work/nats-server" --config "$work/nats.conf" --addr 127.0.0.1 --port "$nats_port" --jetstream --store_dir "$work/nats.data" >"$work/nats.log" 2>&1 &
		pids+=($!)
		;;
	esac
	root[$1]=${pids[-1]}
	wait_for "${port[$1]}"
	sleep 1
}
for broker in "${brokers[@]}"; do start "$broker"; done

# broke_off SCENARIO BROKER LOG: the broker has not borne a run.
broke_off() {
	echo "$1: $2 broke off: $(tail -n 1 "$3")" >&2
	touch "$work/$1.$2.broken"
	start "$2"
}

# value OBJECT FIELD: a number out of the report of a run.
value() { awk -v object="\"$1\": {" -v field="\"$2\":" 'index($0, object) {inside = 1} inside && $1 == field {sub(",", "", $2); print $2; exit}'; }

# cores BROKER TICKS TIME: how many it has kept busy since then.
cores() { awk -v t=$(($(ticks "${root[$1]}") - $2)) -v from="${3/,/.}" -v to="${EPOCHREALTIME/,/.}" 'BEGIN {print t / 100 / (to - from)}'; }

# measure SCENARIO BROKER: adds the results of a run to files in $work, unless the broker does not bear it.
measure() {
	local out=$work/$1.$2 before began=$EPOCHREALTIME flow=received seconds=$seconds
	[[ ! -e $out.broken ]] || return 0
	[[ $1 != backlog ]] || seconds=$((4 * seconds)) # or until all is published
	before=$(ticks "${root[$2]}")
	if [[ $2 == nats-server ]]; then
		[[ -n ${nats[$1]:-} ]] || return 0
		# shellcheck disable=SC2086 # a list
		if ! timeout --foreground -v -s KILL "$limit" "$work/nats" -url "nats://127.0.0.1:$nats_port" -replicas 1 -duration "${seconds}s" ${nats[$1]} >"$work/report" 2>>"$work/nats.err"; then
			broke_off "$1" "$2" "$work/nats.err"
			return
		fi
		cores "$2" "$before" "$began" >>"$out.cores"
		awk '/on average/ {sub("/s", "", $2); print $2}' "$work/report" >>"$out.rate"
		awk '/p99/ {print $3}' "$work/report" >>"$out.p99"
		resident "${root[$2]}" >>"$out.memory"
		return
	fi
	if ! timeout --foreground -v -s KILL "$limit" "$work/brokerctl" perf scenario "$1" --no-progress --uri "$(uri "${port[$2]}")" --duration "${seconds}s" --output json \
		>"$work/report" 2>>"$work/perf.err"; then
		broke_off "$1" "$2" "$work/perf.err"
		return
	fi
	cores "$2" "$before" "$began" >>"$out.cores"
	[[ $(value received total <"$work/report") == 0 ]] && flow=published
	value "$flow" rate_avg <"$work/report" >>"$out.rate"
	value latency p99_us <"$work/report" >>"$out.p99"
	resident "${root[$2]}" >>"$out.memory"
}

for name in "${names[@]}"; do
	for _ in $(seq "$runs"); do
		for broker in "${brokers[@]}"; do measure "$name" "$broker"; done
	done
done

measured() { [[ $2 != nats-server || -n ${nats[$1]:-} ]]; }

# figures SCENARIO BROKER: median, lowest and highest rate, p99 in ms, cores, MiB; all 0 if the first run broke off.
figures() {
	local f=$work/$1.$2
	touch "$f".{rate,p99,cores,memory}
	echo "$(median <"$f.rate") $(sort -g "$f.rate" | awk 'NR == 1 {low = $1} {high = $1} END {print int(low), int(high)}') $(median <"$f.p99") $(median <"$f.cores") $(median <"$f.memory")"
}

table() {
	echo "RabbitMQ $(dpkg-query -W -f '${Version}' rabbitmq-server 2>/dev/null || echo '?'), $(nproc) cores with the load generator on them, $runs runs of $seconds s. Rates are of received messages, or of"
	echo "published ones where nobody consumes; CPU and memory are the broker's, with declaring and deleting. A run breaks off after $limit s."
	echo
	echo "| scenario | broker | messages/s | lowest to highest | p99 ms | cores | MiB |"
	echo "| --- | --- | --- | --- | --- | --- | --- |"
	local name broker
	for name in "${names[@]}"; do
		for broker in "${brokers[@]}"; do
			measured "$name" "$broker" && figures "$name" "$broker" | awk -v n="$name" -v b="$broker" \
				'!$1 {printf "| %s | %s | broke off | | | | |\n", n, b; next}
				{printf "| %s | %s | %d | %d to %d | %s | %.2f | %d |\n", n, b, $1, $2, $3, $4 ? sprintf("%.1f", $4 / 1000) : "", $5, $6}'
		done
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
			printf "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"760\" height=\"%d\" font-family=\"sans-serif\" font-size=\"12\">\n", NR * 20 + 40
			print "<rect width=\"100%\" height=\"100%\" fill=\"white\"/>"
			fill["brokerd"] = "#0b7285"; fill["RabbitMQ"] = "#e8590c"; fill["nats-server"] = "#868e96"
			for (i = 1; i <= NR; i++) {
				length_ = rate[i] > 10 ? (log(rate[i]) / log(10) - 1) * 80 : 1
				y += name[i] == name[i - 1] ? 16 : 24
				if (name[i] != name[i - 1]) printf "<text x=\"10\" y=\"%d\">%s</text>\n", y, name[i]
				printf "<rect x=\"100\" y=\"%d\" width=\"%.1f\" height=\"14\" fill=\"%s\"/>\n", y - 12, length_, fill[broker[i]]
				printf "<text x=\"%.1f\" y=\"%d\">%s %s</text>\n", 106 + length_, y, broker[i], rate[i] ? sprintf("%d/s", rate[i]) : "broke off"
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
