#!/usr/bin/env bash
# Runs Eclipse Paho's conformance cases for MQTT 3.1.1 and 5:
#   paho-mqtt.sh CHECKOUT [PATTERN]
# CHECKOUT holds eclipse-paho/paho.mqtt.testing (commit 9d7bb80), outside this tree. The cases use a fixed port and mostly
# sleep, so each gets its own node in a network namespace without a way out. The script needs root, ip and unshare.
#
#   BROKERD   the program to test; default: built from this tree
#   JOBS      cases at a time (6); many allow the broker only a fraction of a second
set -euo pipefail

if [[ ${1:-} != --case ]]; then
	suite=$(realpath "${1:?the checkout of paho.mqtt.testing}")/interoperability
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	[[ -n ${BROKERD:-} ]] || go build -C "$(dirname "$0")/../.." -o "$work/" ./cmd/brokerd
	export BROKERD=${BROKERD:-$work/brokerd} PYTHONPATH=$suite PYTHONPYCACHEPREFIX=$work/cache PYTHONDONTWRITEBYTECODE=
	python3 -c 'import mqtt, unittest' # compiles them once
	# Two cases wait for the wrong client's SUBACK, so their PUBLISH races a SUBSCRIBE on another connection.
	sed '/bclient.subscribe/{n;s/waitfor(callback\.subscribeds/waitfor(callback2.subscribeds/}' "$suite/client_test5.py" >"$work/mended.py"
	(cd "$suite" && grep -oP '^\s+def \Ktest\w+' client_test.py client_test5.py) | grep -E "${2:-.}" |
		xargs -P "${JOBS:-6}" -n 1 unshare -n "$0" --case "$suite" "$work"
	exit
fi

suite=$2 name=$4 dir=$(mktemp -d -p "$3")
ip link set lo up
# One case expects this keep-alive, and one exceeds the receive maximum without reading.
cat >"$dir/brokerd.yaml" <<-END
	amqp: {anonymous_user: guest, anonymous_pass: guest}
	mqtt: {listen: ["127.0.0.1:1883"], max_keep_alive: 60s, receive_maximum: 100}
END
"$BROKERD" --config "$dir/brokerd.yaml" --data-dir "$dir/node" >"$dir/node.log" 2>&1 &
node=$!
trap 'kill "$node" 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
api() { curl -sf --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors -o /dev/null -u guest:guest "${@:2}" "http://127.0.0.1:15672/api/$1"; }
api aliveness-test/%2F
if [[ $name == *test_subscribe_failure ]]; then
	api topic-permissions/%2F/guest -X PUT -H 'Content-Type: application/json' \
		-d '{"exchange": "amq.topic", "write": ".*", "read": "^(?!test[.]nosubscribe$)"}'
fi

passes() { timeout 120 python3 "$1" "Test.${name#*:}" >"$dir/case.log" 2>&1; }
if passes "$suite/${name%:*}"; then
	echo "PASS $name"
elif [[ $name =~ test_subscribe_options|test_request_response ]] && passes "$3/mended.py"; then
	echo "RACE $name: it failed, and passes when it waits for its SUBACK"
elif [[ $name == client_test5.py:test_subscribe_failure ]] && grep -q 'return code should be 0x80' "$dir/case.log" &&
	grep -q 'subscription refused' "$dir/node.log"; then
	echo "DIFFERS $name: it accepts only 0x80, where the standard has 0x87 for a forbidden filter"
else
	echo "FAIL $name"
	tail -n 15 "$dir/case.log" "$dir/node.log"
	exit 1
fi
