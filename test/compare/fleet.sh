#!/usr/bin/env bash
# MQTT devices, each with its own user, connect all at once to one node that has just restarted.
#
#   test/compare/fleet.sh [rabbitmq|sha256|sha512|argon2id...]     by default all
#
# rabbitmq is the peer with SHA-256; the others are brokerd with that hash. There are DEVICES (5000) of them, or SLOW_DEVICES (800) with argon2id.
# Each row is the median of RUNS (3) restarts, or one with argon2id. The time counts from when the broker is ready, and CPU is the broker's.
#
# The script fails if it misses a goal: sha256 takes at most half of the time and the CPU of rabbitmq, argon2id takes one hash for each device and
# none when they connect again, and no password is answered as wrong.
#
# BIN is a directory with brokerd and brokerctl, which are otherwise built. PROFILE names a file for a CPU profile of the last run with sha256.
. "$(dirname "$0")/common.sh"
(($#)) || set -- rabbitmq sha256 sha512 argon2id
port=${PORT:-18872} password=for-the-fleet
mqtt=$((port + 5)) http=$((port + 6))
ulimit -n "$(ulimit -Hn)"

build
go build -o "$work/" ./test/compare/fleet
[[ $* != *rabbitmq* ]] || need_rabbit

ask() { curl -fsS --noproxy '*' -u guest:guest -H 'Content-Type: application/json' "http://127.0.0.1:$http/$1" "${@:2}"; }
hashes() { ask metrics | awk '/^brokerd_auth_requests_total.*"internal"/ {print $2}'; }
miss() { echo "missed: $*" >&2 && exit 1; }

# start KIND [LINE...]: the broker of a row, whose process is $broker. The lines are for RabbitMQ's configuration.
start() {
	if [[ $1 == rabbitmq ]]; then
		echo '[rabbitmq_mqtt].' >"$work/plugins"
		start_rabbit rabbit "$port" "mqtt.listeners.tcp.1 = 127.0.0.1:$mqtt" "mqtt.tcp_listen_options.backlog = 4096" "log.file.level = warning" "${@:2}"
		wait_for "$mqtt" "$port"
		rabbitmqctl -q await_startup >&2
	else
		BROKERD_MQTT_LISTEN=127.0.0.1:$mqtt BROKERD_AUTH_PASSWORD_HASH=$1 "$work/brokerd" --data-dir "$work/$1" --amqp-listen "127.0.0.1:$port" \
			--http-listen "127.0.0.1:$http" --cluster-listen "" --admin-listen "" >"$work/$1.log" 2>&1 &
		pids+=($!)
		wait_for "$mqtt" "$http"
		ask health/ready --retry 30 --retry-delay 1 &>/dev/null
	fi
	broker=${pids[-1]}
}

stop() {
	kill "$broker"
	wait "$broker" || true
	unset 'pids[-1]'
}

# provide KIND: stores the users. They share one hash, which saves time here and nothing at their logins.
provide() {
	local secret
	start "${1/rabbitmq/sha256}"
	ask api/users/model -X PUT -d "{\"password\": \"$password\", \"tags\": \"\"}"
	secret=$(ask 'api/users/model' | grep -oE '"(hashing_algorithm|password_hash)":"[^"]*"' | paste -sd,)
	printf '{"vhosts": [{"name": "/"}], "users": [%s], "permissions": [%s]}' \
		"$(seq -s, -f "{\"name\": \"device%g\", \"tags\": [], $secret}" "$devices")" \
		"$(seq -s, -f '{"user": "device%g", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}' "$devices")" >"$work/users.json"
	if [[ $1 == rabbitmq ]]; then
		stop
		start rabbitmq "load_definitions = $work/users.json"
	else
		ask api/definitions -d "@$work/users.json" >/dev/null
	fi
}

# storm connects the fleet, and adds its seconds, failed attempts and the broker's ticks to $work/runs.
storm() {
	local before result input fleet
	before=$(ticks "$broker")
	coproc "$work/fleet" "127.0.0.1:$mqtt" "$devices" "$password"
	input=${COPROC[1]} fleet=$!
	read -r result <&"${COPROC[0]}"
	echo "$result $(($(ticks "$broker") - before))" >>"$work/runs"
	exec {input}>&-
	wait "$fleet"
}

declare -A seconds cpu
middle() { cut -d' ' -f"$1" "$work/runs" | median; }
report() {
	seconds[$1]=$(middle 1) cpu[$1]=$(middle 3)
	cells "$1" "$devices" "$(rounded "${seconds[$1]}")" "$(middle 2)" "$(rounded "${cpu[$1]}e1" "$devices")" "$2"
	rm "$work/runs"
}

heading run devices "seconds" "failed attempts" "CPU ms each" "argon2id hashes"
for kind in "$@"; do
	devices=${DEVICES:-5000} runs=${RUNS:-3}
	[[ $kind != argon2id ]] || devices=${SLOW_DEVICES:-800} runs=1
	provide "$kind"
	for ((run = 1; run <= runs; run++)); do
		stop
		start "$kind"
		if [[ -n ${PROFILE:-} && $kind == sha256 && $run == "$runs" ]]; then
			ask 'debug/pprof/profile?seconds=5' -o "$PROFILE" &
			profile=$!
			sleep 0.5
			storm
			wait "$profile"
		else
			storm
		fi
	done
	if [[ $kind == argon2id ]]; then
		report argon2id "$(hashes)"
		sleep 2 # the devices leave
		storm
		report "argon2id, again" $(($(hashes) - devices))
		[[ $(hashes) == "$devices" ]] || miss "one hash for each device"
	else
		report "$kind" -
	fi
	stop
done
if [[ -n ${cpu[rabbitmq]:-} && -n ${cpu[sha256]:-} ]]; then
	awk "BEGIN {exit !(2 * ${seconds[sha256]} <= ${seconds[rabbitmq]} && 2 * ${cpu[sha256]} <= ${cpu[rabbitmq]})}" || miss "half of RabbitMQ's time"
fi
