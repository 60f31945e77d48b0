#!/usr/bin/env bash
# Runs the tests of RabbitMQ's Python client for AMQP 1.0 against one node in RabbitMQ mode:
#   amqp10-python.sh CHECKOUT [TEST...]
# CHECKOUT is rabbitmq/rabbitmq-amqp-python-client at v0.6.0, outside this tree. The tests use fixed ports and run in a
# network namespace without a way out, so the script needs root, ip and unshare.
#
#   SERVER   a program named rabbitmq-server; default: brokerd, built from this tree
#   PYTHON   an interpreter with python-qpid-proton 0.40, pytest, pytest-asyncio, pytest-timeout, pika, pyjwt and requests
set -euo pipefail
if [[ -z ${PYTHON_SUITE_WORK:-} ]]; then
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	[[ -n ${SERVER:-} ]] || go build -C "$(dirname "$0")/../.." -o "$work/rabbitmq-server" ./cmd/brokerd
	# All processes end with the namespace.
	PYTHON_SUITE_WORK=$work SERVER=${SERVER:-$work/rabbitmq-server} unshare --net --pid --fork --kill-child --mount-proc "$0" "$@"
	exit
fi

work=$PYTHON_SUITE_WORK
cd "$1"
shift
ip link set lo up
sed -e "s|/etc/rabbitmq/certs|$PWD/.ci/certs|" -e '/^log\..*\(file\|level\)/d' .ci/ubuntu/rabbitmq.conf >"$work/rabbitmq.conf"
HOME=$work RABBITMQ_NODENAME=rabbit@localhost RABBITMQ_MNESIA_BASE=$work/data RABBITMQ_LOG_BASE=$work \
	RABBITMQ_CONFIG_FILE=$work/rabbitmq.conf RABBITMQ_ADVANCED_CONFIG_FILE=$PWD/.ci/ubuntu/advanced.config \
	RABBITMQ_ENABLED_PLUGINS_FILE=$PWD/.ci/ubuntu/enabled_plugins "$SERVER" >"$work/log" 2>&1 &
until grep -qs 'Server startup complete' "$work/log"; do
	if ! kill -0 $! || ((SECONDS > 300)); then
		cat "$work/log"
		exit 1
	fi
	sleep 0.5
done

# The client parses all trusted authorities for each connection. With those of the system, that can outlast a test's token.
export SSL_CERT_FILE=$PWD/.ci/certs/ca_certificate.pem

# The client's threads can crash its interpreter. That fails one test, and a new process runs the rest.
pytest() { no_proxy='*' "${PYTHON:-python3}" -um pytest "$@"; }
mapfile -t left < <(pytest -q --collect-only "$@" | grep '^tests/.*::')
total=${#left[@]} passed=0
while ((${#left[@]})); do
	pytest -v --tb=short --disable-warnings --timeout 300 --timeout-method thread "${left[@]}" 2>&1 | tee "$work/out" || true
	begun=$(grep -ao '^tests/[^ ]*::[^ ]*' "$work/out" | sort -u | wc -l)
	passed=$((passed + $(grep -ac ' PASSED ' "$work/out" || true)))
	left=("${left[@]:begun}")
done
echo "$passed of $total tests pass"
((total > 0 && passed == total))
