# What perftest.sh and streamperftest.sh share: they run other projects' programs
# in a network namespace that has only loopback. Each defines "prepare" before it sources this file.
# shellcheck shell=bash disable=SC2034,SC2154 # the scripts and common.sh use and set the variables
. test/compare/figures.sh

runs=${1:-3} seconds=${2:-10} warmup=${WARMUP:-5} commit=$(git rev-parse --short HEAD)
[[ $runs:$seconds:$warmup =~ ^[1-9][0-9]*:[1-9][0-9]*:[1-9][0-9]*$ ]] ||
	{ echo "usage: [WARMUP=SECONDS] $0 [RUNS [SECONDS]]" >&2 && exit 64; }

# jar_version NAME ARTIFACT: the version in the class path $work/NAME.jars.
jar_version() { sed "s|.*/$2/\([^/]*\)/.*|\1|" "$work/$1.jars"; }

# measure_both [PORT]: calls the script's "measure" for its loads, on brokerd and then on RabbitMQ.
# It waits for PORT as well as for AMQP's.
measure_both() {
	for broker in brokerd RabbitMQ; do
		if [[ $broker == brokerd ]]; then start_node "$work" node 5672; else start_rabbit node 5672; fi
		wait_for 5672 "$@"
		for run in $(seq "$runs"); do
			for i in "${!loads[@]}"; do measure "$i" "$broker" "$run"; done
		done
		[[ $broker == brokerd ]] || rabbit_version=$(rabbitmqctl -q version)
		end "${pids[@]}"
		rm -rf "$work"/node*
	done
}

if [[ -z ${PREPARED:-} ]]; then
	build
	prepare
	((EUID == 0)) || as_root=--map-root-user
	PREPARED=$work unshare --net ${as_root:+"$as_root"} "test/compare/${0##*/}" "$@"
	exit
fi
ln -s "$PREPARED"/* "$work"
ip link set lo up
