#!/usr/bin/env bash
# The scenarios of "brokerctl perf scenario" on brokerd and RabbitMQ in turn, so that a noisy machine treats both alike.
# Prints tables of medians.
#
#   test/compare/scenarios.sh [-n|-w] [RUNS [SECONDS [ROW|GROUP...]]]     default: 3 runs of 5 seconds of all
#
# Without rows, or with -w, the tables replace the results in docs/performance.md and docs/performance.svg. -n only prints them.
#
# A row is SCENARIO, SCENARIO:quorum (quorum queues), SCENARIO:cluster (quorum queues on three nodes) or SCENARIO:tls (that with TLS for clients and
# between nodes). The services and churn always have three nodes, and clients on each. The rows "criteria" and "scale" run the scripts of those names.
# Groups begin with @, and are listed below. The column "dd" is the rate at which dd writes the bodies, with one synced write for all unconfirmed messages.
#
# WORK (20ms) is how long the consumers of the services work on a message; with 0 they acknowledge at once.
# LONG (300) is the length of the one run of services-lag, in seconds. QUEUES are the arguments of scale.sh.
# A run that takes LIMIT seconds (60) too long, with declaring and deleting, breaks off: its broker starts anew, and goes on with the next row.
# Needs RabbitMQ (see common.sh), openssl 3, /proc, and TMPDIR on a disk that allows direct I/O.
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
declare -A groups=(
	[@services]=$(echo services{-rate,,-100,-large}{:quorum,} churn services:tls)
	[@everyday]="confirm confirm-50 confirm-large confirm-window tx rpc get worker connect transient large persistent confirm:cluster confirm-window:cluster"
	[@protocols]="amqp10 amqp10-durable stream mqtt-qos1 mqtt"
	[@more]=$(echo confirm-queues {confirm,confirm-50,confirm-queues,confirm-large,confirm-window,tx,rpc,get,worker,connect}:quorum \
		publish mixed wan prefetch rate fanout topic headers consumers connections backlog replicated{,:cluster})
)
# These rows are scenarios over another protocol.
declare -A variants=(
	[amqp10]="transient --amqp10"
	[amqp10-durable]="confirm-window --amqp10"
	[mqtt]="transient --auto-ack=false --size 64"
	[mqtt-qos1]="transient --auto-ack=false --size 64 --qos 1 --confirm 100"
	[stream]="transient --auto-ack=false --size 100"
)
mode=
[[ ${1:-} != -[nw] ]] || { mode=$1 && shift; }
runs=${1:-3} seconds=${2:-5} long=${LONG:-300} limit=${LIMIT:-60}
shift $(($# < 2 ? $# : 2))
(($#)) || { mode=${mode:--w} && set -- criteria scale @services services-lag @everyday @protocols @more; }
names=()
for name in "$@"; do
	# shellcheck disable=SC2206 # a list
	[[ $name == @(criteria|scale) ]] || names+=(${groups[$name]:-$name})
done
brokers=(brokerd RabbitMQ)
declare -A port=([brokerd]=${BROKERD_PORT:-16672} [RabbitMQ]=${RABBIT_PORT:-15702})
((${#names[@]} == 0)) || need_rabbit
ulimit -n "$(ulimit -Hn)" # for 10,000 connections

commit=$(git rev-parse --short HEAD)
build
scenarios=$("$work/brokerctl" perf scenario --help)
for name in "${names[@]}"; do
	if ! [[ -n ${variants[$name]:-} || $name =~ ^[a-z][a-z0-9-]*(:quorum|:cluster|:tls)?$ && $scenarios == *$'\n'"  ${name%:*} "* ]]; then
		echo "no row \"$name\": give a name of \"brokerctl perf scenario\", alone or with :quorum, :cluster or :tls, or one of: ${!variants[*]} ${!groups[*]}" >&2
		exit 64
	fi
done
declare -A roots=() # the pids of the nodes of each broker

is_service() { [[ $1 == @(services|churn)* ]]; }

# setup_of ROW: what it runs on: 1 node, 3 nodes, or those with tls.
setup_of() { if [[ $1 == *:tls ]]; then echo tls; elif [[ $1 == *:cluster ]] || is_service "$1"; then echo 3; else echo 1; fi; }

# stop BROKER: kills its nodes and deletes their data.
stop() {
	# shellcheck disable=SC2086 # a list
	end ${roots[$1]:-}
	[[ -z ${roots[$1]:-} ]] || sleep 0.5
	roots[$1]=
	rm -rf "$work/$1-node"*
}

# start BROKER: an empty one, in the place of the one before. Its nodes have ports 10 apart. TLS is 3 above AMQP, MQTT 4 above, and streams 120 below.
start() {
	local at=${port[$1]} i
	stop "$1"
	case $1:$nodes in
	brokerd:1) BROKERD_MQTT_LISTEN=127.0.0.1:$((at + 4)) BROKERD_STREAM_LISTEN=127.0.0.1:$((at - 120)) start_node "$work" "$1-node" "$at" ;;
	brokerd:3)
		for i in 0 1 2; do start_member "$1-node" "$at" $i ${tls:+--amqp-tls-listen 127.0.0.1:$((at + 10 * i + 3))}; done
		wait_for $((at + 10)) $((at + 20))
		;;
	RabbitMQ:1)
		echo '[rabbitmq_mqtt,rabbitmq_stream].' >"$work/plugins"
		start_rabbit "$1-node" "$at" "mqtt.listeners.tcp.1 = 127.0.0.1:$((at + 4))" "mqtt.prefetch = 1000"
		;;
	RabbitMQ:3)
		rm -f "$work/plugins"
		start_rabbits "$1-node" "$at"
		;;
	esac
	roots[$1]=${pids[*]: -nodes}
	wait_for "$at"
	[[ $1 != RabbitMQ ]] || rabbit_version=${rabbit_version:-$(rabbitmq-diagnostics -q server_version)}
	sleep 1
}

# attempt ROW BROKER SECONDS COMMAND...: a run, with its output in $work/report. It fails if the broker does not bear this run or an earlier one.
attempt() {
	[[ ! -e $work/$1.$2.broken ]] || return 1
	timeout --foreground -v -s KILL $(($3 + limit)) "${@:4}" >"$work/report" 2>>"$work/load.err" && return
	echo "$1: $2 broke off: $(tail -n 1 "$work/load.err")" >&2
	touch "$work/$1.$2.broken"
	start "$2"
	return 1
}

# scenario ROW BROKER [FLAG...]: an attempt with the load generator.
scenario() {
	local at=${port[$2]} time=$seconds scheme=amqp flags p
	read -ra flags <<<"${variants[$1]:-${1%:*}}"
	[[ $1 != *:* || $1 == churn:* ]] || flags+=(--queue-arg x-queue-type=quorum)
	[[ $1 != services* ]] || flags+=(--work "${WORK:-20ms}")
	[[ -z $tls ]] || scheme=amqps at=$((at + 3))
	case ${1%:*} in
	backlog) time=$((4 * seconds)) ;;                    # or until all is published
	get | worker) flags+=(--count $((10000 * seconds))) ;; # bounds the time for filling
	services-rate) [[ $1 != *:* ]] || flags+=(--rate 15) ;;
	services-lag) time=$long flags+=(--consumer-lag "$((long * 200))ms") ;;
	mqtt*) scheme=mqtt at=$((at + 4)) flags+=(-u "perf/$RANDOM") ;;
	stream) flags+=(--stream-uri "rabbitmq-stream://guest:guest@127.0.0.1:$((at - 120))") ;;
	esac
	flags+=(--uri "$scheme://guest:guest@127.0.0.1:$at")
	! is_service "$1" || flags+=(--warmup 1 --uri="$scheme://guest:guest@127.0.0.1:"{$((at + 10)),$((at + 20))})
	for p in $(processes "$2"); do flags+=(--broker-pid "$p"); done
	attempt "$1" "$2" "$time" "$work/brokerctl" perf scenario "${flags[@]}" --no-progress --duration "$time" --output json "${@:3}"
}

# processes BROKER: those of its nodes, without the helpers that come and go.
processes() {
	local p
	for p in ${roots[$1]}; do family "$p"; done | while read -r p; do ! grep -qsxE 'brokerd|beam.smp' "/proc/$p/comm" || echo "$p"; done
}

# measure ROW BROKER: adds the results of a run to files in $work, unless the broker does not bear it.
measure() {
	local out=$work/$1.$2 flow latency=latency window p
	scenario "$1" "$2" || return 0
	for flow in received confirmed published; do [[ $(value $flow total) == 0 ]] || break; done
	[[ $1 != services-lag* ]] || flow=confirmed
	[[ $flow != confirmed ]] || latency=confirm_latency
	value "$flow" rate_avg >>"$out.rate"
	value published rate_avg >>"$out.published"
	value $latency p99_us >>"$out.p99"
	value $latency p999_us >>"$out.p999"
	value broker cpu_per_message_us >>"$out.cpu"
	value broker disk_bytes_per_message >>"$out.bytes"
	[[ $(value options persistent) != true || $(value confirmed total) == 0 ]] || value options size >"$work/$1.size"
	value broker syncs_per_message >>"$out.syncs"
	for p in ${roots[$2]}; do resident "$p"; done | awk '{sum += $1} END {print sum}' >>"$out.memory"
	if [[ $2 == brokerd && $(value options persistent) == true && $(value confirmed total) != 0 ]] && ! is_service "$1"; then
		window=$(value options confirm)
		disk "$(value options size)" $(((window ? window : 1) * $(value options producers))) >>"$work/$1.disk.rate"
	fi
}

# pace ROW: replaces the latencies at full speed by those of runs in which both brokers are offered half of RabbitMQ's rate.
pace() {
	local broker each producers=20
	each=$(figure "$1" RabbitMQ published | awk -v n=$producers '{print $1 / 2 / n}')
	rm -f "$work/$1".{brokerd,RabbitMQ}.p99
	for _ in $(seq "$runs"); do
		for broker in brokerd RabbitMQ; do
			if [[ $each != 0 ]] && scenario "$1" $broker --producers $producers --rate "$each"; then value latency p99_us >>"$work/$1.$broker.p99"; fi
		done
	done
}

status=0
[[ " $* " != *" criteria "* ]] || BROKERD_PORT=${port[brokerd]} BIN=$work test/compare/criteria.sh "$runs" "$seconds" >"$work/criteria" || status=1
# shellcheck disable=SC2086 # a list
[[ " $* " != *" scale "* ]] || BROKERD_PORT=${port[brokerd]} BIN=$work test/compare/scale.sh ${QUEUES:-} >"$work/scale" || status=1
for setup in 1 3 tls; do
	nodes=${setup/tls/3}
	for name in "${names[@]}"; do
		[[ $(setup_of "$name") == "$setup" ]] || continue
		[[ $setup != tls || -n $tls ]] || use_tls
		for broker in "${brokers[@]}"; do [[ -n ${roots[$broker]:-} ]] || start "$broker"; done
		echo "$SECONDS s: measuring $name" >&2
		for _ in $(seq "$runs"); do
			for broker in "${brokers[@]}"; do measure "$name" "$broker"; done
			[[ $name != services-lag* ]] || break
		done
		[[ ${name%:*} != services?(-100|-large) ]] || pace "$name"
		[[ $name != mqtt ]] || stop RabbitMQ # it would work off its input for minutes
	done
	for broker in "${brokers[@]}"; do stop "$broker"; done
done

# section FILE TITLE [COLUMN...]: a table, unless it has no rows.
section() {
	[[ -s $work/$1 ]] || return 0
	printf '\n### %s\n\n' "$2"
	(($# == 2)) || heading "${@:3}"
	cat "$work/$1"
}

tables() {
	local name row
	for name in "${names[@]}"; do
		row=("\`$name\`$(skipped "$name")" "$(spread "$name" brokerd)" "$(spread "$name" RabbitMQ)" "$(faster "$name")" "$(pair "$name" cpu)" "$(cheaper "$name")"
			"$(pair "$name" bytes 1000)" "$(pair "$name" syncs)" "$(pair "$name" p99 1000)")
		if [[ $name == services-lag* ]]; then
			cells "${row[@]}" "$(pair "$name" p999 1000)" >>"$work/lag"
		elif is_service "$name"; then
			cells "${row[@]}" >>"$work/services"
		else
			cells "${row[@]}" "$(pair "$name" memory)" "$(shown "$name" disk rate)" >>"$work/single"
		fi
	done
	row=(load brokerd RabbitMQ ratio "CPU µs" ratio "disk KB" syncs "p99 ms")
	conditions
	section services "Services on three nodes, with WORK=${WORK:-20ms}" "${row[@]}"
	section lag "Confirms during $long s with a backlog of $(rounded "$long" 5) s" "${row[@]}" "p99.9 ms"
	section criteria Targets
	section scale "Many queues"
	section single "Uniform loads" "${row[@]}" MiB dd
}

# plot: a bar for each median, of a length by its logarithm: 10 to 10,000,000 messages a second.
plot() {
	local name broker
	for name in "${names[@]}"; do
		for broker in "${brokers[@]}"; do
			echo "$name $broker $(figure "$name" "$broker" rate) $(rounded "$(figure "$name" "$broker" rate)")"
		done
	done | awk '
		{ name[NR] = $1; broker[NR] = $2; rate[NR] = $3; label[NR] = $4 }
		END {
			printf "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"830\" height=\"%d\" font-family=\"sans-serif\" font-size=\"12\">\n", NR * 20 + 40
			print "<rect width=\"100%\" height=\"100%\" fill=\"white\"/>"
			fill["brokerd"] = "#0b7285"; fill["RabbitMQ"] = "#e8590c"
			for (i = 1; i <= NR; i++) {
				length_ = rate[i] > 10 ? (log(rate[i]) / log(10) - 1) * 80 : 1
				y += name[i] == name[i - 1] ? 16 : 24
				if (name[i] != name[i - 1]) printf "<text x=\"10\" y=\"%d\">%s</text>\n", y, name[i]
				printf "<rect x=\"170\" y=\"%d\" width=\"%.1f\" height=\"14\" fill=\"%s\"/>\n", y - 12, length_, fill[broker[i]]
				printf "<text x=\"%.1f\" y=\"%d\">%s %s</text>\n", 176 + length_, y, broker[i], rate[i] ? label[i] "/s" : "failed"
			}
			print "</svg>"
		}'
}

tables | tee "$work/tables"
if [[ $mode == -w ]]; then
	plot >docs/performance.svg
	fill docs/performance.md figures end <"$work/tables"
fi
exit $status
