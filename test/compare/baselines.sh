#!/usr/bin/env bash
# Measures one node each of brokerd, NATS, ActiveMQ and Pulsar, with their own clients. One publisher
# sends messages of 1 KiB, which are synced before the confirm. There is no consumer, because one
# would spare brokerd and ActiveMQ the sync. Prints the medians in messages confirmed a second.
#
#   test/compare/baselines.sh [RUNS [SECONDS]]     default: 3 runs of 10 seconds
#
# BROKERS names those to run. The first WARMUP (5)
# seconds of a run in Java do not count, and such a broker first gets a run that is three times as
# long. BIN is a directory with brokerd and brokerctl, which are otherwise built. It needs Maven and
# Debian's activemq.
. "$(dirname "$0")/common.sh"
brokers=${BROKERS:-brokerd NATS ActiveMQ Pulsar} windows=(1 100) port=5672
prepare() {
	for broker in $brokers; do
		case $broker in
		brokerd) ;;
		NATS) build_nats ;;
		ActiveMQ) has_activemq ;;
		Pulsar)
			fetch_jars pulsar
			javac -proc:none -cp "$(<"$work/pulsar.jars")" -d "$work/classes" test/compare/pulsar/Publisher.java
			;;
		*) echo "$broker is none of brokerd, NATS, ActiveMQ, Pulsar" >&2 && exit 64 ;;
		esac
	done
}
. test/compare/outside.sh

pulsar_java() {
	exec java -cp "$(<"$work/pulsar.jars"):$work/classes" -Xmx2g -Dio.netty.tryReflectionSetAccessible=true \
		--add-opens=java.base/{java.io,java.nio,java.util.zip,jdk.internal.misc,jdk.internal.platform,sun.net}=ALL-UNNAMED "$@"
}

declare -A titles
start() {
	case $1 in
	brokerd)
		titles[$1]="brokerd, classic queue"
		start_node "$work" node $port
		;;
	NATS)
		titles[$1]="NATS $("$work/nats-server" --version | sed 's/.* v//'), JetStream with \`sync_interval: always\`"
		start_nats node $port 1 "jetstream {sync_interval: always}"
		;;
	ActiveMQ)
		titles[$1]="ActiveMQ $(dpkg-query -W -f '${Version}' activemq | sed 's/[+-].*//'), KahaDB"
		start_activemq node $port
		;;
	Pulsar)
		titles[$1]="Pulsar $(jar_version pulsar pulsar-broker), standalone with \`journalSyncData\`"
		cp test/compare/pulsar/standalone.conf "$work"
		(cd "$work" && pulsar_java org.apache.pulsar.PulsarStandaloneStarter --config standalone.conf --no-functions-worker \
			--no-stream-storage --metadata-dir node/metadata --bookkeeper-dir node/bookie) >"$work/node.log" 2>&1 &
		pids+=($!)
		;;
	esac
	wait_for $port
}

# load BROKER WINDOW: prints the rate of one run.
load() {
	case $1 in
	brokerd) perf $port --persistent --size 1024 -y 0 -c "$2" -z "$seconds" ;;
	NATS) "$work/nats" -url nats://127.0.0.1:$port -replicas 1 -consumers 0 -size 1024 -window "$2" -warmup 1s -duration "${seconds}s" | sed s/published/confirmed/ ;;
	ActiveMQ) "${activemq_load[@]}" tcp://127.0.0.1:$port "$seconds" consumers=0 size=1024 "window=$2" "warmup=$warmup" ;;
	Pulsar) pulsar_java Publisher pulsar://127.0.0.1:$port "$2" "$warmup" "$seconds" ;;
	esac 2>>"$work/load.err" | rate confirmed | grep .
}

for broker in $brokers; do
	start "$broker"
	[[ $broker != @(ActiveMQ|Pulsar) ]] || seconds=$((2 * warmup)) load "$broker" 100 >/dev/null
	for _ in $(seq "$runs"); do
		for window in "${windows[@]}"; do load "$broker" "$window" >>"$work/$window.$broker.rate"; done
	done
	end "${pids[@]}"
	rm -rf "$work"/node*
	sync
done

table() {
	conditions && echo
	heading "confirms a second" "one outstanding" "100 outstanding"
	for broker in $brokers; do cells "${titles[$broker]}" "$(spread 1 "$broker")" "$(spread 100 "$broker")"; done
}
table
