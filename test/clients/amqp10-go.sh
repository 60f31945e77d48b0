#!/usr/bin/env bash
# Runs the tests of RabbitMQ's Go client for AMQP 1.0 against one node:
#   amqp10-go.sh [GINKGO_FLAG...]
# They use fixed ports and run in a network namespace without a way out, so the script needs root, ip and unshare.
#
#   BROKERD   the program to test; default: built from this tree
#   SUITE     a directory outside this tree that keeps the compiled tests and their logs
#   EXPECTED  a file with the names of the cases that must pass, one a line; default: all must pass
set -euo pipefail
module=github.com/rabbitmq/rabbitmq-amqp-go-client version=v0.4.0
# These need certificates or OAuth 2, or name other hosts or ports.
skip='TLS|OAuth2 Tests|one correct uri|wrong Port|wrong Host|wrong uris|Environment strategy'
export SUITE=${SUITE:-${XDG_CACHE_HOME:-$HOME/.cache}/brokerd-amqp10-suite-$version}
here=$(realpath "$(dirname "$0")")

if [[ -z ${AMQP10_SUITE_ISOLATED:-} ]]; then
	export CGO_ENABLED=0 GOWORK=off
	mkdir -p "$SUITE"
	if [[ ! -x $SUITE/rabbitmqamqp.test ]]; then
		printf 'module suite\n\ngo 1.27\n\nrequire %s %s\n' "$module" "$version" >"$SUITE/go.mod"
		go test -C "$SUITE" -mod=mod -trimpath -vet=off -c -o . "$module/pkg/rabbitmqamqp"
	fi
	[[ -n ${BROKERD:-} ]] || go build -C "$here/../.." -o "$SUITE/" ./cmd/brokerd
	AMQP10_SUITE_ISOLATED=1 BROKERD=${BROKERD:-$SUITE/brokerd} exec unshare -n "$0" "$@"
fi

work=$(mktemp -d)
ip link set lo up
echo 'amqp: {anonymous_user: guest, anonymous_pass: guest}' >"$work/brokerd.yaml"
"$BROKERD" --config "$work/brokerd.yaml" --data-dir "$work/node" --node-name rabbit >"$SUITE/node.log" 2>&1 & # one case expects this name
node=$!
trap 'kill "$node" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
put() {
	curl -sf --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors -o /dev/null -u guest:guest -X PUT \
		-H 'Content-Type: application/json' -d "$2" "http://127.0.0.1:15672/api/$1"
}
put vhosts/vhost_user_1 '{}'
put users/user_1 '{"password": "user_1", "tags": ""}'
put permissions/vhost_user_1/user_1 '{"configure": ".*", "write": ".*", "read": ".*"}'

status=0
(cd "$work" && "$SUITE/rabbitmqamqp.test" -test.timeout 10m -ginkgo.v -ginkgo.no-color -ginkgo.skip="$skip" -ginkgo.json-report=report.json "$@") \
	>"$SUITE/suite.log" 2>&1 || [[ -n ${EXPECTED:-} ]] || status=1
grep -aE '^ *\[(FAIL|PANICKED!)\]|^Ran |^(SUCCESS|FAIL)!|^panic' "$SUITE/suite.log" || true
[[ -z ${EXPECTED:-} ]] || python3 "$here/ginkgo_expected.py" "$EXPECTED" "$work/report.json"
exit $status
