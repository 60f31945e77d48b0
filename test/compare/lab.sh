# Three hosts like rented machines, for hosts.sh and others. Each has a network namespace, and ext4 on a disk of 1 ms, 3,000 operations and 125 MiB a second.
# A round trip between them takes about 1 ms, and clients reach them without delay. Source it after common.sh, and call enter_lab first.
# The disks sync nothing, so they say nothing about durability.
# shellcheck shell=bash disable=SC2034,SC2154 # the scripts and common.sh use and set the variables
nodes=() # the pids of the running cluster
started=() # those, and their helpers

# enter_lab [FOLDER...]: builds the programs, with those of these folders, and runs the script again with its $arguments in network
# and mount namespaces of its own. It returns only there, with the programs in $work.
enter_lab() {
	if [[ -z ${HOSTS_BUILT:-} ]]; then # the namespace reaches no registry
		((EUID == 0)) || { echo "the hosts need root" >&2 && exit 77; }
		[[ $brokers != *RabbitMQ* ]] || need_rabbit
		build
		for folder in hosts "$@"; do go build -C "test/compare/$folder" -o "$work/" .; done
		HOSTS_BUILT=$work unshare --net --mount "test/compare/${0##*/}" "${arguments[@]}"
		exit
	fi
	ln -s "$HOSTS_BUILT"/* "$work"
	commit=$(git rev-parse --short HEAD)
}

# on HOST COMMAND...: runs it in the network of host 1, 2 or 3. start_on does so in the background.
on() { nsenter --net="$work/net$1" "${@:2}"; }
start_on() {
	nsenter --net="$work/net$1" "${@:2}" >>"$work/host$1.log" 2>&1 &
	pids+=($!) started+=($!)
}

# set_disk HOST MS OPERATIONS MIB. set_link MS LOSS_PERCENT is for each direction of host 3, and set_links MS for all hosts.
set_disk() { echo "${*:2}" >"$work/disk$1"; }
set_link() { echo "0.4 0 0.4 0 $*" >"$work/links"; }
set_links() { echo "$1 0 $1 0 $1 0" >"$work/links"; }
heal() {
	local n
	for n in 1 2 3; do set_disk $n 1 3000 125; done
	set_link 0.4 0
}

# await COMMAND...: repeats it until it succeeds, for up to $patience seconds.
patience=120
await() {
	local until=$((SECONDS + patience))
	until "$@" >"$work/await.err" 2>&1; do
		((SECONDS < until)) || { echo "timed out: $*" >&2 && return 70; }
		sleep 0.3
	done
}

listens() { (: <"/dev/tcp/$1/$2"); }

make_hosts() {
	local n
	trap remove_hosts EXIT
	heal
	ip link set lo up
	printf '%s\n' "127.0.0.1 localhost $HOSTNAME" "10.77.0.1 host1" "10.77.0.2 host2" "10.77.0.3 host3" >"$work/names"
	mount --bind "$work/names" /etc/hosts
	nice -n -5 "$work/hosts" net "$work/links" zone{1,2,3} &
	pids+=($!)
	for n in 1 2 3; do
		mkdir "$work"/{fuse,host}$n
		truncate -s 16G "$work/image$n"
		mkfs.ext4 -q -j -E lazy_itable_init=0 "$work/image$n"
		nice -n -5 "$work/hosts" disk "$work"/{image,fuse,disk}$n &
		pids+=($!)
		await mount -o loop,noatime "$work/fuse$n/disk" "$work/host$n"
		touch "$work/net$n"
		unshare --net="$work/net$n" ip link set lo up
		await ip link set zone$n netns "$work/net$n"
		ip link add to$n up type veth peer name clients netns "$work/net$n"
		ip address add 10.78.$n.1/24 dev to$n
		on $n ip -batch - <<-END
			address add 10.77.0.$n/24 dev zone$n
			address add 10.78.$n.2/24 dev clients
			link set zone$n mtu 9000 txqueuelen 5000 up
			link set clients up
		END
	done
}

# remove_hosts unmounts the disks while their servers still run.
remove_hosts() {
	local status=$?
	set +e
	stop_hosts
	end "${pids[@]:0:1}" # the router
	umount "$work"/host[123]
	umount -l "$work"/{fuse,net}?
	(exit $status)
	cleanup
}

# start_hosts brokerd|RabbitMQ: a new cluster. Clients reach host N at 10.78.N.2. If with_mqtt is set, the nodes also serve MQTT.
start_hosts() {
	local n data
	printf '%s\n' "loopback_users = none" "cluster_formation.peer_discovery_backend = classic_config" \
		cluster_formation.classic_config.nodes.{"1 = rabbit@host1","2 = rabbit@host2","3 = rabbit@host3"} >"$work/rabbitmq.conf"
	echo "[${with_mqtt:+rabbitmq_mqtt}]." >"$work/plugins"
	(umask 077 && echo brokers-are-compared >"$work/.erlang.cookie")
	local erlang=(env HOME="$work" LANG=C.UTF-8 PATH="${rabbit%/*}:$rabbit_prefix/bin:$PATH" RABBITMQ_CONF_ENV_FILE="$work/env"
		RABBITMQ_CONFIG_FILE="$work/rabbitmq.conf" RABBITMQ_ENABLED_PLUGINS_FILE="$work/plugins")
	for n in 1 2 3; do
		data=$work/host$n/data
		if [[ $1 == brokerd ]]; then
			start_on $n env BROKERD_CLUSTER_SECRET=brokers-are-compared BROKERD_LOOPBACK_USERS=nobody "$work/brokerd" --data-dir "$data" --node-name host$n \
				--amqp-listen :5672 ${with_mqtt:+--mqtt-listen :1883} --cluster-listen 10.77.0.$n:7672 --cluster-initial 10.77.0.1:7672,10.77.0.2:7672,10.77.0.3:7672
			nodes+=($!)
		else
			start_on $n "${erlang[@]}" epmd
			await on $n "${erlang[@]}" epmd -names || return
			start_on $n "${erlang[@]}" RABBITMQ_NODENAME=rabbit@host$n RABBITMQ_{MNESIA,LOG}_BASE="$data" RABBITMQ_PID_FILE="$data/pid" "$rabbit"
		fi
	done
	for n in 1 2 3; do await listens 10.78.$n.2 5672 || return; done
	if [[ $1 == brokerd ]]; then
		await on 1 "$work/brokerctl" --data-dir "$work/host1/data" await_online_nodes 3 || return
	else
		on 1 "${erlang[@]}" rabbitmqctl -q -n rabbit@host1 await_online_nodes 3 --timeout 60 || return
		rabbit_version=${rabbit_version:-$(on 1 "${erlang[@]}" rabbitmqctl -q version)}
		for n in 1 2 3; do nodes+=("$(<"$work/host$n/data/pid")"); done
	fi
	sleep 2
}

# spent prints the microseconds of CPU time and the written bytes of all nodes so far.
spent() {
	for p in "${nodes[@]}"; do cat "/proc/$p"/{stat,io}; done |
		awk 'NF > 15 {cpu += $14 + $15} $1 == "write_bytes:" {bytes += $2} END {printf "%.0f %.0f\n", cpu * 1e4, bytes}'
}

# stop_hosts kills the cluster and deletes its data.
stop_hosts() {
	local p
	heal
	end "${started[@]}"
	for p in "${nodes[@]}"; do await test ! -e "/proc/$p/fd/1"; done
	nodes=() started=()
	await rm -rf "$work"/host?/data
}
