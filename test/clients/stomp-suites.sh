#!/usr/bin/env bash
# Runs the STOMP tests of another project against brokerd, in a network namespace without a way out. It needs root, ip and unshare.
#   stomp-suites.sh SUITE CHECKOUT
#
#   SUITE     CHECKOUT, outside this tree         needs
#   rabbitmq  rabbitmq/rabbitmq-server v4.2.5     Debian's python3-stomp, python3-pika and python3-pytest
#   stompngo  gmallard/stompngo 8eccd03
#   stompjs   stomp-js/stompjs 4eaed27 (7.1.1)    npm
#
#   BIN       a directory with brokerd and brokerctl; default: built from this tree
#   EXPECTED  a file whose lines "PASS NAME" or "PASSED NAME" are the cases that must pass; default: all must pass
# The suite's output stays in CHECKOUT/brokerd-suite.log.
set -euo pipefail
[[ $# == 2 && $1 =~ ^(rabbitmq|stompngo|stompjs)$ ]] || {
	echo "usage: stomp-suites.sh rabbitmq|stompngo|stompjs CHECKOUT" >&2
	exit 64
}
checkout=$(realpath "$2")
if [[ -z ${STOMP_SUITE_WORK:-} ]]; then
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	[[ -n ${BIN:-} ]] || go build -C "$(dirname "$0")/../.." -o "$work/" ./cmd/brokerd ./cmd/brokerctl
	case $1 in
	stompngo) go test -C "$checkout" -vet=off -c -o "$work/stompngo.test" . ;;
	stompjs) npm install --prefix "$work" --no-audit --no-fund --loglevel=error jasmine@5 ws@8 ;;
	esac
	STOMP_SUITE_WORK=$work BIN=$(realpath "${BIN:-$work}") unshare -n "$0" "$@"
	exit
fi

work=$STOMP_SUITE_WORK log=$checkout/brokerd-suite.log
export BROKERCTL_DATA_DIR=$work/node
ip link set lo up
BROKERD_STOMP_FRAME_MAX=17MiB BROKERD_WEB_STOMP_FRAMES=binary \
	"$BIN/brokerd" --data-dir "$work/node" --node-name localhost --stomp-listen :61613 --web-stomp-listen :15674 2>"$checkout/brokerd-node.log" &
node=$!
trap 'kill "$node"; wait' EXIT
curl -sf --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors -o /dev/null -u guest:guest http://127.0.0.1:15672/api/overview

rabbitmq() {
	# The suite's only Erlang expression sets the default user, which the node has already.
	cat >"$work/ctl" <<-'END'
		#!/bin/sh
		shift 2
		[ "$1" = eval ] || exec "$BIN/brokerctl" "$@"
	END
	chmod +x "$work/ctl"
	cd deps/rabbitmq_stomp/test/python_SUITE_data/src
	STOMP_PORT=61613 AMQP_PORT=5672 RABBITMQCTL=$work/ctl RABBITMQ_NODENAME=localhost timeout 15m /usr/bin/python3 -m pytest -q -rpfE \
		{parsing,errors,connect_disconnect,ack,amqp_headers,queue_properties,reliability,transactions}.py \
		{x_queue_name,destinations,redelivered,topic_permissions,unsubscribe}.py
}
stompngo() { STOMP_RMQ=y "$work/stompngo.test" -test.v -test.timeout 15m 2>&1 | sed -E 's/^--- (\w+): (\S+).*/\1 \2/'; }
stompjs() {
	echo 'module.exports = class { specDone(r) { console.log(r.status.toUpperCase(), r.fullName, ...r.failedExpectations.map(e => e.message)) } }' >"$work/reporter.cjs"
	NODE_PATH=$work/node_modules timeout 15m "$work/node_modules/.bin/jasmine" --random=false --reporter="$work/reporter.cjs"
}

status=0
(cd "$checkout" && "$1") >"$log" 2>&1 || status=1
passed() { grep -aE '^PASS(ED)? ' "$1" | sort; }
grep -aE '^(FAIL|FAILED|ERROR) ' "$log" || true
echo "$(passed "$log" | wc -l) passed"
[[ -n ${EXPECTED:-} ]] || exit $status
missing=$(comm -23 <(passed "$EXPECTED") <(passed "$log"))
[[ -z $missing ]] || {
	printf 'expected, but missing:\n%s\n' "$missing"
	exit 1
}
