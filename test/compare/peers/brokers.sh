# How peers.sh installs and starts each broker. Source it after lab.sh.
# shellcheck shell=bash disable=SC2034,SC2154 # peers.sh, common.sh and lab.sh use and set the variables
files=$PWD/test/compare/peers cache=${XDG_CACHE_HOME:-$HOME/.cache}/brokerd-peers java=${JAVA:-java}

# pinned FOLDER: the first version in its pom.xml, after that of the file itself.
pinned() { sed -n 's|.*<version>\(.*\..*\)</version>|\1|p' "$files/$1/pom.xml" | sed -n 1p; }

declare -A versions=([NATS]=2.15.3 [Kafka]=$(pinned kafka) [Pulsar]=$(pinned pulsar) [Artemis]=$(pinned artemis))
libaio=0.3.113

# home BROKER: its folder in the cache. A broker in Java has only a class path there, which points into Maven's cache.
home() { echo "$cache/${1,,}-${versions[$1]}"; }
classpath() { cat "$(home "$1")/classpath"; }
in_java() { [[ $1 == @(Kafka|Pulsar|Artemis) ]]; }

installed() {
	case $1 in
	brokerd) ;;
	RabbitMQ) find_rabbit && [[ -n $rabbit ]] ;;
	NATS) [[ -x $(home NATS)/nats-server ]] ;;
	LavinMQ) [[ -x ${LAVINMQ:-} ]] ;;
	*) command -v "$java" >/dev/null && [[ -s $(home "$1")/classpath && -e $(classpath "$1" | cut -d : -f 1) ]] ;;
	esac
}

# install_broker BROKER runs in a subshell, which its failure ends.
install_broker() (
	case $1 in
	RabbitMQ) need_rabbit ;;
	NATS) GOFLAGS='' GOBIN=$(home NATS) go install "github.com/nats-io/nats-server/v2@v${versions[NATS]}" ;;
	LavinMQ) echo "LAVINMQ names no program" >&2 && exit 69 ;;
	*)
		local to
		to=$(home "$1")
		mkdir -p "$to" && fetch_jars "peers/${1,,}" "$to/fetched" || exit
		if [[ $1 == Artemis ]]; then # without these two libraries it falls back on a slower journal
			micromamba create -y -q -p "$to/libaio" -c conda-forge "libaio=$libaio" >&2 || exit
			(cd "$to" && jar -xf "$(tr : '\n' <fetched | grep /activemq-artemis-native/)" lib) || exit
		fi
		mv "$to/fetched" "$to/classpath"
		;;
	esac
)

# The functions below start a broker on the hosts in $hosts: 1, 2 and 3 of the lab, or 0, which is this
# machine with its own disk. They set $protocol and $port. Most return before the broker listens.
data_of() { if (($1)); then echo "$work/host$1/data"; else echo "$work/node"; fi; }
for_nodes() { if (($1)); then echo "10.77.0.$1"; else echo 127.0.0.1; fi; }
for_clients() { if (($1)); then echo "10.78.$1.2"; else echo 127.0.0.1; fi; }

# launch HOST COMMAND...: the process of a node.
launch() {
	if (($1)); then
		start_on "$@"
	else
		"${@:2}" >>"$work/node.log" 2>&1 &
		pids+=($!) started+=($!)
	fi
	nodes+=($!)
}

launch_brokerd() {
	protocol=amqp091 port=5672
	if ((hosts[0])); then
		start_hosts brokerd
	else
		start_node "$work" node $port
		started+=($!) nodes+=($!)
	fi
}

launch_RabbitMQ() {
	protocol=amqp091 port=5672
	if ((hosts[0])); then
		start_hosts RabbitMQ || return
	else
		start_rabbit node $port
		started+=($!)
		await listens 127.0.0.1 $port || return
		nodes+=("$(<"$work/node.pid")")
		rabbit_version=${rabbit_version:-$(rabbitmqctl -q version)}
	fi
	versions[RabbitMQ]=$rabbit_version
}

# Like the others, LavinMQ runs without Nagle's delay. For 100,000 consumers it needs a higher vm.max_map_count.
launch_LavinMQ() {
	protocol=amqp091 port=5672
	versions[LavinMQ]=$("$LAVINMQ" --version | sed -n 1p)
	printf '%s\n' '[main]' 'tcp_nodelay = true' "control_unix_path = $work/node/control" >"$work/node.ini"
	launch 0 "$LAVINMQ" --config "$work/node.ini" --data-dir "$work/node" --bind 127.0.0.1 --log-level warn
}

# launch_NATS always|2m|none: JetStream's sync_interval, of which 2m is the default, or no JetStream.
launch_NATS() {
	local n routes
	protocol=nats port=4222
	routes=$(printf '"nats://10.77.0.%d:6222",' 1 2 3)
	for n in "${hosts[@]}"; do
		{
			echo "server_name: host$n, listen: \"$(for_clients "$n"):$port\""
			[[ $1 == none ]] || echo "jetstream { store_dir: \"$(data_of "$n")\", sync_interval: $1, max_buffered_msgs: 100000 }"
			((n == 0)) || echo "cluster { name: lab, listen: \"$(for_nodes "$n"):6222\", no_advertise: true, routes: [$routes] }"
		} >"$work/nats$n.conf"
		launch "$n" "$(home NATS)/nats-server" --config "$work/nats$n.conf"
	done
}

quiet_java=("$java" -Dorg.slf4j.simpleLogger.defaultLogLevel=warn)

launch_Kafka() {
	local n voters='' copies=${#hosts[@]}
	protocol=kafka port=9092
	for n in "${hosts[@]}"; do voters+=,$n@$(for_nodes "$n"):9094; done
	for n in "${hosts[@]}"; do
		cat "$files/kafka/server.properties" - >"$work/kafka$n.conf" <<-END
			node.id=$n
			controller.quorum.voters=${voters#,}
			listeners=CLIENTS://$(for_clients "$n"):$port,NODES://$(for_nodes "$n"):9093,CONTROLLER://$(for_nodes "$n"):9094
			log.dirs=$(data_of "$n")
			min.insync.replicas=$((copies / 2 + 1))
			offsets.topic.replication.factor=$copies
			share.coordinator.state.topic.replication.factor=$copies
			share.coordinator.state.topic.min.isr=$((copies / 2 + 1))
		END
		# shellcheck disable=SC2016 # the inner shell expands them
		launch "$n" bash -c '"$@" -XX:TieredStopAtLevel=1 kafka.tools.StorageTool format -t bGFiLWxhYi1sYWItbGFiLQ -c "$0" &&
			exec "$@" -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 kafka.Kafka "$0"' "$work/kafka$n.conf" "${quiet_java[@]}" -cp "$(classpath Kafka)"
	done
}

launch_Pulsar() {
	protocol=pulsar port=6650
	cp "$files/pulsar/standalone.conf" "$work/node"
	launch 0 env -C "$work/node" "${quiet_java[@]}" -cp "$(classpath Pulsar)" -Xmx2g -XX:MaxDirectMemorySize=4g \
		-Dio.netty.tryReflectionSetAccessible=true \
		--add-opens=java.base/{java.io,java.nio,java.util.zip,jdk.internal.misc,jdk.internal.platform,sun.net}=ALL-UNNAMED \
		org.apache.pulsar.PulsarStandaloneStarter --config standalone.conf --no-functions-worker --no-stream-storage \
		--metadata-dir metadata --bookkeeper-dir bookie
}

launch_Artemis() {
	protocol=amqp10 port=5672
	launch 0 env -C "$work/node" LD_LIBRARY_PATH="$(home Artemis)/lib/linux-$(uname -m):$(home Artemis)/libaio/lib" \
		"${quiet_java[@]}" -cp "$(classpath Artemis)" -Xmx4g "$files/artemis/Start.java" "file:$files/artemis/broker.xml"
}
