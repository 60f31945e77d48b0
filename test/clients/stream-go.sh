#!/usr/bin/env bash
# Runs the tests of RabbitMQ's Go stream client, and examples/stream, against brokerd:
#   stream-go.sh one|proxy [GINKGO_FLAG...]
# one: a lone node. proxy: three nodes with a network each, like containers, behind one TCP proxy on their host. No node is told which address to
# advertise. All of it runs in network namespaces without a way out, so it needs root, ip, unshare and nsenter; the proxy is socat.
#
#   BROKERD   the program to test; default: built from this tree
#   SUITE     a directory outside this tree that keeps the compiled tests and their logs
#   EXPECTED  a file with the names of the cases that must pass, one a line; default: all must pass
set -euo pipefail
module=github.com/rabbitmq/rabbitmq-stream-go-client version=v1.8.3
packages=(stream ha integration_test)
skip='Connection No Endpoint|parses all parameters|not reachable end-points|Fail TLS connection' # these name other hosts or TLS
# This one must publish before it learns that its stream is deleted, and mostly loses that race on RabbitMQ too.
skip+='|should record errored messages on publish error'
mode=${1:-}
[[ $mode == one || $mode == proxy ]] || {
	echo "usage: stream-go.sh one|proxy [GINKGO_FLAG...]" >&2
	exit 64
}
export SUITE=${SUITE:-${XDG_CACHE_HOME:-$HOME/.cache}/brokerd-stream-suite-$version}

if [[ -z ${STREAM_SUITE_ISOLATED:-} ]]; then
	root=$(realpath "$(dirname "$0")/../..")
	export CGO_ENABLED=0 GOWORK=off
	mkdir -p "$SUITE"
	if [[ ! -x $SUITE/stream.test ]]; then
		printf 'module suite\n\ngo 1.27\n\nrequire %s %s\n' "$module" "$version" >"$SUITE/go.mod"
		go test -C "$SUITE" -mod=mod -trimpath -vet=off -c -o . "${packages[@]/#/$module/pkg/}"
	fi
	go build -C "$root/examples/stream" -trimpath -o "$SUITE/example" .
	[[ -n ${BROKERD:-} ]] || go build -C "$root" -o "$SUITE/" ./cmd/brokerd
	STREAM_SUITE_ISOLATED=1 BROKERD=${BROKERD:-$SUITE/brokerd} exec unshare -n "$0" "$@"
fi

work=$(mktemp -d) pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
ip link set lo up
if [[ $mode == one ]]; then
	hosts=(127.0.0.1)
	"$BROKERD" --data-dir "$work/node" --stream-listen :5552 >"$SUITE/one-node.log" 2>&1 &
	pids+=($!)
else
	hosts=(192.0.2.{1,2,3})
	ip link add name nodes type bridge
	ip address add 192.0.2.254/24 dev nodes
	ip link set nodes up
	printf '%s\n' 'loopback_users: []' 'http: {listen: ":15672", insecure: true}' 'stream: {listen: [":5552"]}' \
		'cluster: {secret: only-for-this-test-run, initial: [192.0.2.1:7672, 192.0.2.2:7672, 192.0.2.3:7672]}' >"$work/brokerd.yaml"
	for i in 1 2 3; do
		unshare -n sleep infinity & # holds the node's network
		holder=$!
		pids+=("$holder")
		while [[ /proc/$holder/ns/net -ef /proc/$$/ns/net ]]; do sleep 0.05; done
		ip link add name "node$i" type veth peer name eth0 netns "$holder"
		ip link set "node$i" master nodes up
		printf '%s\n' 'link set lo up' "address add 192.0.2.$i/24 dev eth0" 'link set eth0 up' 'route add default via 192.0.2.254' |
			nsenter -t "$holder" -n ip -batch -
		nsenter -t "$holder" -n "$BROKERD" --config "$work/brokerd.yaml" --data-dir "$work/node$i" --node-name "node$i" \
			--cluster-listen "192.0.2.$i:7672" >"$SUITE/proxy-node$i.log" 2>&1 &
		pids+=($!)
	done
	# Each connection goes to a node chosen at random. shut-down passes a close on at once, not after half a second.
	cat >"$work/forward" <<-'END'
		exec socat FD:0,shut-down "TCP:192.0.2.$((RANDOM % 3 + 1)):$1,nodelay"
	END
	for port in 5552 15672; do
		socat "TCP4-LISTEN:$port,bind=127.0.0.1,fork,nodelay,backlog=128" "EXEC:bash $work/forward $port,nofork" 2>/dev/null &
		pids+=($!)
	done
fi
for host in "${hosts[@]}"; do
	curl -sf --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors -o /dev/null -u guest:guest "http://$host:15672/api/overview"
done

status=0
timeout 60 "$SUITE/example" | diff - <(printf '%s\n' 'first run: created' 'first run: paid' 'second run: sent') || status=1
for p in "${packages[@]}"; do
	"$SUITE/$p.test" -test.timeout 20m -ginkgo.v -ginkgo.no-color -ginkgo.skip="$skip" -ginkgo.json-report="$work/$p.json" "${@:2}" \
		>"$SUITE/$mode-$p.log" 2>&1 || [[ -n ${EXPECTED:-} ]] || status=1
	grep -aE '^ *\[(FAIL|PANICKED!)\]|^Ran |^(SUCCESS|FAIL)!|^panic' "$SUITE/$mode-$p.log" || true
done
[[ -z ${EXPECTED:-} ]] || python3 "$(dirname "$0")/ginkgo_expected.py" "$EXPECTED" "$work"/*.json
exit $status
